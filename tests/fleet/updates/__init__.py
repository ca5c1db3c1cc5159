"""Tests of ``fleet/updates/``."""
