"""A leader's actor that looks up the records of single units."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Mapping
from typing import Any

from brain.store import Item
from fleet.records import PLACES, STATES, UNITS, key_of, name_in

from ..ports import Ports
from ..record_index import RecordIndex
from .leader_actor import LeaderActor
from .stored_units import StoredUnits

#: Keys that are indexed in one turn.
TURN_KEYS = 500


class IndexedActor(LeaderActor):
    """Indexes the units, placements and states that it mirrors, in short turns, before it decides."""

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self.stored = StoredUnits({})
        self._indexes: dict[bytes, RecordIndex] = {}  # of placements and states
        self._is_reading = False

    def on_lead(self) -> None:
        """Free the indexes of mirrors that were dropped."""
        self._drop_unused()

    def follow(self, prefix: bytes, is_needed: bool) -> None:
        """Start or stop mirroring and indexing a prefix."""
        super().follow(prefix, is_needed)
        if not is_needed:
            self._drop_unused()

    def _drop_unused(self) -> None:
        for prefix in self._indexes.keys() - self._pictures.keys():
            del self._indexes[prefix]
        if UNITS not in self._pictures:
            self.stored = StoredUnits({})

    def _on_read(self, prefix: bytes, items: Mapping[bytes, Item]) -> None:
        if prefix == UNITS:
            self.stored = StoredUnits(items)
        elif prefix in (PLACES, STATES):
            self._indexes[prefix] = RecordIndex(prefix, items)
        if not self._is_reading:
            self._read_more()

    def _read_more(self) -> None:
        are_read = [index.read_more(TURN_KEYS) for index in self._indexes.values()]
        self._is_reading = not self.stored.read_more(TURN_KEYS) or not all(are_read)
        if self._is_reading:
            self.after(0, self._read_more)
        else:
            self.on_mirror_ready()

    @property
    def is_mirrored(self) -> bool:
        """Whether all mirrors are complete and indexed, and follow the store."""
        return not self._is_reading and super().is_mirrored

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Keep the indexes up to date."""
        if key.startswith(UNITS):
            self.stored.update(name_in(UNITS, key), item)
        elif (item is None) != (before is None):
            for prefix, index in self._indexes.items():
                if key.startswith(prefix):
                    index.update(key, item is not None)
        self.on_indexed(key, item)

    @abstractmethod
    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """A mirrored key changed."""

    def units_with(self, prefix: bytes) -> Iterator[str]:
        """The units that have a placement, or a state."""
        return self._indexes[prefix].units() if prefix in self._indexes else iter(())

    def machines_of(self, prefix: bytes, unit: str) -> list[str]:
        """The machines on which a unit has a placement, or a state."""
        return sorted(self._indexes[prefix].machines(unit)) if prefix in self._indexes else []

    def items_of(self, prefix: bytes, unit: str) -> dict[str, Item]:
        """The placements or states of a unit, by machine."""
        items = self.items(prefix)
        return {machine: items[key_of(prefix, machine, unit)] for machine in self.machines_of(prefix, unit)}
