"""Formats sizes for people, with the suffixes that unit files and systemd use."""

from __future__ import annotations


def format_size(count: int) -> str:
    """A number of bytes with at most four significant digits, in base 1024: 512B, 1.5G."""
    value = float(count)
    units = "BKMGT"
    while value >= 1024 and len(units) > 1:
        value = value / 1024
        units = units[1:]
    return f"{value:.4g}{units[0]}"
