"""Tells which stops disturb a start that is at work on its data, and has the words for that.  Pure.

Whatever moves a unit by choice waits for such a start, and whatever stops it all the same warns.
"""

from __future__ import annotations

from collections.abc import Collection

from ...scheduling.ordering.dependencies import started_after
from ...unitfile.spec import SERVES_WITHOUT, UnitSpec
from ...volumes import databases
from ..report import some


def may_need(start: UnitSpec, other: UnitSpec) -> bool:
    """Return whether a start may use another service: one that it depends on, or a database of its application."""
    if other.type == "oneshot" or other.name.full == start.name.full:
        return False
    needed = set(started_after(start)).difference(start.related.get(SERVES_WITHOUT, ()))
    if other.name.full in needed or other.name.template in needed:
        return True
    return other.application == start.application and bool(databases.written(other))


def describe_starts(units: Collection[str]) -> str:
    """Name the starts of some units, as something that is waited for."""
    return f"the start of {some(units)}, which is at work on data"


def interruption(cause: str, units: Collection[str]) -> str:
    """Return the warning that something stops these starts, or a service that they may need."""
    return f"{cause} interrupts {describe_starts(units)}; if that is a migration, the data may be half changed"
