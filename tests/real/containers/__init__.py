"""Containers in a real Docker engine."""
