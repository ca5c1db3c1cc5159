"""Tests of ``fleet/apps/``."""
