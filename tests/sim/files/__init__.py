"""Shipped files, versions of secrets and imports of volumes in the simulator."""
