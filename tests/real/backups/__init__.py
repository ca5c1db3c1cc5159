"""Backups of one instant, with real hosts and databases."""
