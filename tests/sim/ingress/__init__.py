"""Tests of the ingress and its certificates in the simulator."""
