"""Tests of ``cli/kv/``."""
