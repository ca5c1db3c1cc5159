"""Matches the shell patterns in unit files."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase

#: Patterns up to this length are compiled without a further look.
_SHORT = 256


def matches(text: str, pattern: str) -> bool:
    """As ``fnmatchcase``, which takes quadratic time to compile a long pattern with many unclosed brackets."""
    if len(pattern) > _SHORT:
        tail = pattern.rpartition("]")[2]  # each of its characters but * stands for exactly one
        if len(tail) - tail.count("*") > len(text):
            return False
    return fnmatchcase(text, pattern)


def matching(patterns: Iterable[str], name: str) -> str:
    """Return the first glob pattern that matches a unit's name, with or without ``.service``, or an empty string."""
    stem = name[: -len(".service")] if name.endswith(".service") else name
    for pattern in patterns:
        if matches(name, pattern) or matches(stem, pattern):
            return pattern
    return ""
