"""Tests of ``argosy_core/rules/scheduling/``."""
