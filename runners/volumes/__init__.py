"""The data of volumes on this machine: read, staged, replaced and backed up."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
