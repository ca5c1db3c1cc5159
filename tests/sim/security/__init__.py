"""Roles, the audit log and secrets, in the simulator."""
