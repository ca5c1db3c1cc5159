"""Tests of the commands that operators send to hosts."""
