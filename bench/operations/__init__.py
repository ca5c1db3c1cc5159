"""The rows on backups, rehearsals, installations and updates."""
