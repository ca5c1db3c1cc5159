"""Reads and checks ``Route=`` and its options."""
