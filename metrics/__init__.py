"""Prometheus metrics: their catalogue, and the exporter."""
