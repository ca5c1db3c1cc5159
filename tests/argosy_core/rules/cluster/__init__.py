"""Tests of ``argosy_core/rules/cluster/``."""
