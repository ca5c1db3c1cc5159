"""Runs the processes of units below shims, or chooses systemd to run them."""
