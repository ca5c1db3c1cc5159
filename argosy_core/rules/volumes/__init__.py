"""Decides where the data of units is, and how it is moved, backed up and restored."""
