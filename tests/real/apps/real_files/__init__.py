"""Compose files that are written like real ones move from one machine to a cluster of three, without an edit."""
