"""The [Container] section of unit files, and its translation for the Docker Engine."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
