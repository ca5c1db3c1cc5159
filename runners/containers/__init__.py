"""Runs the containers of units in the Docker Engine."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
