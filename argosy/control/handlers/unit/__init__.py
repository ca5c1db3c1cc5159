"""Commands that store, show, update and scale units."""
