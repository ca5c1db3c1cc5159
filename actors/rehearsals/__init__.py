"""Rehearses releases, verifies backups and updates images, on the leader (docs/decisions/98-rehearsals.md)."""
