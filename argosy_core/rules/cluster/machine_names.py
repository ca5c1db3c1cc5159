"""Finds the machines that an operator means by a name, an id or the beginning of an id."""

from __future__ import annotations

from collections.abc import Mapping, Sequence


def matching(text: str, names: Mapping[str, str]) -> list[str]:
    """Return the ids that a text may mean, given the names by id. An id wins over a name, and a name over a prefix."""
    if text in names:
        return [text]
    if not text:
        return []
    named = [machine for machine, name in names.items() if name == text]
    return named or [machine for machine in names if machine.startswith(text)]


def ambiguity(text: str, machines: Sequence[str]) -> str:
    """Return the error for a text that matches several machines."""
    return f"machine {text!r} is ambiguous: {', '.join(sorted(machines))}; use one of these IDs"
