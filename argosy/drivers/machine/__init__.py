"""The machine and the host's own process: facts, clocks, addresses, limits and priority."""
