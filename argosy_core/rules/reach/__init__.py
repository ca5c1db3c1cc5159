"""Broken paths between machines that are up: the evidence, and the rules that interpret it.  Pure."""
