"""The two slots from which a machine starts, and the releases that are written to them."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
