"""The demonstrations that ``argosy demo`` and ``argosy demo-update`` run."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
