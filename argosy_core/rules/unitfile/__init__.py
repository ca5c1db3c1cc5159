"""Parses unit files, with systemd's syntax, calendar events and drop-ins."""
