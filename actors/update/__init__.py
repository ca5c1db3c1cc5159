"""Updates of this machine: download, staging, reboot and the health check afterwards."""
