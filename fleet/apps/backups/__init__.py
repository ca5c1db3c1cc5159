"""Backups of whole applications, without I/O; see docs/decisions/53-application-backups.md."""
