"""Reads the usage of this machine and its units from the kernel's files, and keeps a day of it on disk."""
