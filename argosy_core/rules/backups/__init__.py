"""The rules of backups and restores: their jobs, their catalog and how long they are kept."""
