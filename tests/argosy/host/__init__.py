"""Tests of the host daemon, without a cluster."""
