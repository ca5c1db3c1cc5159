"""Runs the processes of units below shims, or chooses systemd to run them."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
