"""The indexes of the units, placements and states that an actor mirrors."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping

from argosy_core.rules.records import PLACES, STATES, UNITS, name_in
from argosy_core.store.store import Item
from kernel.turns import Turns

from .record_index import RecordIndex
from .stored_units import StoredUnits

#: Keys of each kind that are indexed in one turn.
TURN_KEYS = 500


class FleetIndexes:
    """They are built in short turns, so that no query has to; a prefix that is not mirrored has empty ones."""

    def __init__(self, turns: Turns, on_complete: Callable[[], None]) -> None:
        self._turns = turns
        self._on_complete = on_complete
        self.stored = StoredUnits({})
        self.by_unit = {prefix: RecordIndex(prefix, {}) for prefix in (PLACES, STATES)}
        self.is_reading = False

    def read(self, prefix: bytes, items: Mapping[bytes, Item]) -> None:
        """A mirror of any prefix was read; ``on_complete`` is called as soon as all are indexed."""
        self._replace(prefix, items)
        if not self.is_reading:
            self._read_more()

    def keep_only(self, prefixes: Container[bytes]) -> None:
        """Free the indexes of mirrors that were dropped."""
        for prefix in (UNITS, PLACES, STATES):
            if prefix not in prefixes:
                self._replace(prefix, {})

    def _replace(self, prefix: bytes, items: Mapping[bytes, Item]) -> None:
        if prefix == UNITS:
            self.stored = StoredUnits(items)
        elif prefix in self.by_unit:
            self.by_unit[prefix] = RecordIndex(prefix, items)

    def _read_more(self) -> None:
        are_read = [index.read_more(TURN_KEYS) for index in self.by_unit.values()]
        self.is_reading = not self.stored.read_more(TURN_KEYS) or not all(are_read)
        if self.is_reading:
            self._turns.after(0, self._read_more)
        else:
            self._on_complete()

    def update(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """A mirrored key of any prefix has changed."""
        if key.startswith(UNITS):
            self.stored.update(name_in(UNITS, key), item)
        elif (item is None) != (before is None):
            for prefix, index in self.by_unit.items():
                if key.startswith(prefix):
                    index.update(key, item is not None)
