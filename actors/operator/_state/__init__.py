"""Reads the cluster's state for commands, troubles and rights, from the store and from machines.  It changes nothing."""
