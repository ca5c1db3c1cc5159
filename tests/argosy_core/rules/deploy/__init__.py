"""Tests of ``argosy_core/rules/deploy/``."""
