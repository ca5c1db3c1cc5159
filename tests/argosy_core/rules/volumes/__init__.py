"""Tests of ``argosy_core/rules/volumes/``."""
