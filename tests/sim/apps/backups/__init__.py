"""Backups and restores of applications, in the simulator."""
