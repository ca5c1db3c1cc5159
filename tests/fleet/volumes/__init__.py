"""Tests of ``fleet/volumes/``."""
