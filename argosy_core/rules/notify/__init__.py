"""Notifications without I/O: which troubles are reported and when, their text, and the targets that get them."""
