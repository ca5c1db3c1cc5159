"""Backups of whole applications, without I/O; see docs/decisions/backups.md#jobs-back-up-and-restore-applications."""
