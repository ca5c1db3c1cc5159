"""Decides where the data of units is, and how it is moved, backed up and restored."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
