"""Real hosts that crash, restart, lose their network or run out of disk space."""
