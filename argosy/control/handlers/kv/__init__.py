"""Commands about the store and its keys."""
