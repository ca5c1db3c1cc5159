"""The host's side of each group of commands."""
