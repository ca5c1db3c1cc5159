"""Translates the output of ``docker compose config`` into a project of unit files; ``translation.py`` is the entry."""
