"""Tests of what the ingress does on a machine."""
