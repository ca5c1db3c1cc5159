"""Tests of ``argosy/cli/kv/``."""
