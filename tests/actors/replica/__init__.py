"""Tests of the Raft peer and its parts, on simulated machines."""
