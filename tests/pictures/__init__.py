"""Makes the pictures of the console: `make pictures`."""
