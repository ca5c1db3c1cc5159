"""Tests of ``cli/provision/``."""
