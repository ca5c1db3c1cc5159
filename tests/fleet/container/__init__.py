"""Tests of ``fleet/container/``."""
