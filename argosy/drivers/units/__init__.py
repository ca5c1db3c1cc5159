"""What all runners of units share: logs, credentials, health probes and sessions."""
