"""Parses unit files, with systemd's syntax, calendar events and drop-ins."""

from kernel._aliases import keep_old_names

keep_old_names(globals())
