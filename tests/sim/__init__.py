"""Tests of whole clusters in the deterministic simulator, and their harness."""
