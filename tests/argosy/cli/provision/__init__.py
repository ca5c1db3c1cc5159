"""Tests of ``argosy/cli/provision/``."""
