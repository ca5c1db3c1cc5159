"""The rules of the cluster's init system, without I/O: unit files, placement, rollouts and updates."""
