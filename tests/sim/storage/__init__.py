"""Replicated storage in the simulator."""
