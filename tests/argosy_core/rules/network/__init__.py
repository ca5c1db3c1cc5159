"""The decisions of the private network."""
