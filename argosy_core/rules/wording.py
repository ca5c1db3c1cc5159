"""Lists, numbers, sizes and times as messages spell them.  Pure.

Sizes have the suffixes that unit files and systemd use.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime


def first_of(names: Sequence[str], most: int, separator: str = ", ") -> str:
    """Return ``a, b and 3 more``."""
    return separator.join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")


def first_lines(lines: Sequence[str], most: int, kind: str = "") -> list[str]:
    """Return the first lines, and a last one such as ``and 3 more changes`` if there are others."""
    return [*lines[:most], f"and {len(lines) - most} more {kind}".rstrip()] if len(lines) > most else list(lines)


def counted(count: int, one: str, many: str = "") -> str:
    """Return ``1 day`` or ``2 days``; ``many`` is for a plural that does not just add an s."""
    return f"{count} {one if count == 1 else many or f'{one}s'}"


def utc(moment: float) -> str:
    """Return a Unix time as ``2025-01-31 23:59:59 UTC``."""
    return f"{datetime.fromtimestamp(moment, UTC):%Y-%m-%d %H:%M:%S} UTC"


def format_size(count: int) -> str:
    """A number of bytes with at most four significant digits, in base 1024: 512B, 1.5G."""
    value = float(count)
    units = "BKMGT"
    while value >= 1024 and len(units) > 1:
        value = value / 1024
        units = units[1:]
    return f"{value:.4g}{units[0]}"
