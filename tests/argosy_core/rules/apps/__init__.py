"""Tests of ``argosy_core/rules/apps/``."""
