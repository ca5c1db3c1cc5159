"""Rehearsals of releases, drills of backups and automatic updates: their records and rules."""
