"""Tests of ``argosy_core/rules/updates/``."""
