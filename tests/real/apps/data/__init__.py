"""The volumes, files and backups of applications, on real hosts."""
