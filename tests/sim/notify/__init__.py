"""Tests of notifications in the simulator."""
