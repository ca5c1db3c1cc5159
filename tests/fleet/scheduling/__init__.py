"""Tests of ``fleet/scheduling/``."""
