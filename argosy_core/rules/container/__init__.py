"""Translates the container of a unit for the Docker Engine, and judges its start."""
