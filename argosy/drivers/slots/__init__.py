"""The two slots from which a machine starts, and the releases that are written to them."""
