"""Troubles and `doctor` in the simulator."""
