"""Tests of ``cli/output/``."""
