"""Tests of ``argosy/cli/units/``."""
