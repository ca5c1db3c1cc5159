"""Tests of ``argosy/cli/output/``."""
