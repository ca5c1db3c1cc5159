"""The private network, in the simulator."""
