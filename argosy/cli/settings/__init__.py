"""Reads, writes and applies a file with the settings of a cluster."""
