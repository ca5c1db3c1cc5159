"""Runs the processes of units as services of systemd."""
