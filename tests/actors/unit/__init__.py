"""Tests of the parts of the unit manager."""
