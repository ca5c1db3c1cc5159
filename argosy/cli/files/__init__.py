"""Sends what unit files name on the operator's disk: shipped files, secrets, and the first content of volumes."""
