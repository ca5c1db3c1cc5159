"""Reads and checks the [Container] section, and the files that a container takes from its directory."""
