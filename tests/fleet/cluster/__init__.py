"""Tests of ``fleet/cluster/``."""
