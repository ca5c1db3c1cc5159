"""The resolver: a process beside the host that answers DNS queries for services, and outlives the host process."""
