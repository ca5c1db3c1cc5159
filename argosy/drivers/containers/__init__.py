"""Runs the containers of units in the Docker Engine."""
