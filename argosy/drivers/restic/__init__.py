"""The driver of restic(1), for the host process and for the services that make backups."""
