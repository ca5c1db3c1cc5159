"""Applications and their releases, in the simulator."""
