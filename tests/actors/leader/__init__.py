"""Tests of ``actors/leader/``."""
