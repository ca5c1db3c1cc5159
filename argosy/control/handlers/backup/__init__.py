"""Commands that back up and restore applications, volumes and the cluster."""
