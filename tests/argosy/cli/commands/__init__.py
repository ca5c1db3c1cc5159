"""Tests of ``argosy/cli/commands/``."""
