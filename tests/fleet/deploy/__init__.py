"""Tests of ``fleet/deploy/``."""
