"""Tests of actors, each with simulated ports and without a cluster."""
