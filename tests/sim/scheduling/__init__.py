"""Placement and failover in the simulator."""
