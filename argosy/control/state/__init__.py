"""Reads the cluster's state from the store and from machines, for commands, troubles and rights."""
