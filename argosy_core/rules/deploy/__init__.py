"""Decides how units get a new version: rolling updates, and what ``--prune`` may destroy."""
