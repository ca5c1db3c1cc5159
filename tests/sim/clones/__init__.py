"""Clones of applications in the simulator."""
