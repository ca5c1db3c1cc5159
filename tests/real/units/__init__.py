"""Units as real processes: supervision, health checks, logs, sessions and volumes."""
