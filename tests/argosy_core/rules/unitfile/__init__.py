"""Tests of ``argosy_core/rules/unitfile/``."""
