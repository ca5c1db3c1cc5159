"""The units that an index of the operator has yet to read."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from actors.pace import Pace
from actors.replica.window import scan_items
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.store.store import Item

from .fleet_mirror import FleetMirror


class MarkedUnits:
    """At first these are all units whose stored record ``matters``, and later those that have changed."""

    def __init__(self, fleet: FleetMirror, matters: Callable[[bytes], bool], read: Callable[[str], int]) -> None:
        """``read`` brings the index up to date for a unit, and returns the size of its record."""
        self._fleet = fleet
        self._matters = matters
        self._read = read
        self._unread: Iterator[tuple[bytes, Item]] | None = None
        self._changed: set[str] = set()

    def mark_all(self) -> None:
        """Begin again."""
        self._unread = scan_items(self._fleet.items(UNITS))
        self._changed.clear()

    def mark(self, unit: str, is_indexed: bool) -> None:
        """Note a change of a unit that the index has, or should have."""
        item = self._fleet.items(UNITS).get(key_of(UNITS, unit))
        if is_indexed or (item is not None and self._matters(item.value)):
            self._changed.add(unit)
        else:
            self._changed.discard(unit)

    async def catch_up(self, pace: Pace) -> None:
        """Read the marked units.  Several commands may do so at once, and then share the work."""
        while self._changed or self._unread is not None:
            if self._changed:
                await pace.spend(self._read(self._changed.pop()))
            elif self._unread is not None and (pair := next(self._unread, None)) is not None:
                if self._matters(pair[1].value):
                    self._changed.add(name_in(UNITS, pair[0]))
                await pace.count()
            else:
                self._unread = None
