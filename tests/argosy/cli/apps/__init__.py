"""Tests of the client's side of the commands about applications."""
