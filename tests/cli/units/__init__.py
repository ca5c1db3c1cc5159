"""Tests of ``cli/units/``."""
