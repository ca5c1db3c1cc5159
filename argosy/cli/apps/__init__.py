"""Reads projects for the commands about applications, and follows their releases."""
