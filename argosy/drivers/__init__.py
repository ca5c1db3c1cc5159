"""Implements the ports with the real machine: processes, containers, disks and system images."""
