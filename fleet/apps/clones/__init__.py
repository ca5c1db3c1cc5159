"""Sealed, expiring copies of applications (docs/decisions/97-clones.md)."""
