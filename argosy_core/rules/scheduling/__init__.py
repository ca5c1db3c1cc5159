"""Decides which machine runs a unit, and when its dependencies let it start."""
