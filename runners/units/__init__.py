"""What units need whatever runs them: logs, credentials, health probes and sessions."""
