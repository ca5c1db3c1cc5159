"""What rollbacks, restores, removals and rebuilds do to protections, and to the state after a failed migration."""
