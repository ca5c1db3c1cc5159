"""The demo of ``examples/wordpress``."""
