"""Tests of ``fleet/unitfile/``."""
