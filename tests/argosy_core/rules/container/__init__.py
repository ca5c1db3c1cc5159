"""Tests of ``argosy_core/rules/container/``."""
