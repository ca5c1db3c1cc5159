"""Measures each machine and its units, and tells the voters the current values."""
