"""Finds the storage that passes from one unit file to another.  Pure.

Two units may write to the same storage if one set of files says so.  If one of them has it only in the old files and
the other only in the new ones, nobody has asked for both: the first must stop before the second starts.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from ...volumes.writes import beyond, matches, written_by
from ..parts import Seen
from ..records import Contents, Part


class Handover(NamedTuple):
    """Storage that one unit or template gives up, and another one gets."""

    giver: str
    taker: str
    storage: str

    def __str__(self) -> str:
        return f"{self.giver} stops before {self.taker} starts, because both write to {self.storage}"


def between(before: Mapping[str, Iterable[str]], after: Mapping[str, Iterable[str]]) -> list[Handover]:
    """The handovers between two states, each with the storage of every unit or template."""
    gained = {name: found for name in after if (found := beyond(after[name], before.get(name, ())))}
    lost = {name: found for name in before if (found := beyond(before[name], after.get(name, ())))}
    return [Handover(*match) for match in matches(lost, gained)]


def pending(goal: Contents, other: Contents, seen: Mapping[str, Seen]) -> list[Handover]:
    """The handovers on the way from the stored units to the release ``goal``; ``other``: the one that they leave."""
    lost = {name: found for name, one in seen.items() if (found := _lost(name, goal.parts.get(name), one))}
    if not lost:
        return []
    gained = {name: beyond(_storage(name, part), _in_use(seen[name])) for name, part in goal.parts.items()}
    shared = {name: _storage(name, other.parts.get(name)) for name in seen}
    return [
        Handover(giver, taker, storage)
        for giver, taker, storage in matches(lost, gained)
        if beyond([storage], shared[giver]) or beyond([storage], shared[taker])
    ]


def _storage(name: str, part: Part | None) -> set[str]:
    if part is None or (part.replicas == 0 and not part.units):
        return set()
    return {storage for unit in part.units or [name] for storage in written_by(unit, part.content)}


def _in_use(seen: Seen) -> set[str]:
    return {storage for unit, run in seen.runs.items() if run.is_launched for storage in seen.writes.get(unit, ())}


def _lost(name: str, part: Part | None, seen: Seen) -> list[str]:
    """Stopped units count, too: a timer or an operator may start them."""
    if seen.is_foreign or not seen.writes:
        return []
    units = seen.writes if part is None or seen.active is not None or seen.differs(part) else seen.surplus(part)
    return beyond({storage for unit in units for storage in seen.writes.get(unit, ())}, _storage(name, part))


def warnings(handovers: Iterable[Handover]) -> list[str]:
    """What a plan says: one line for each unit or template that stops."""
    return [str(one) for one in {one.giver: one for one in handovers}.values()]
