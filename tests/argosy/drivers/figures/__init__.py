"""The usage of units and machines: reading it, and keeping it."""
