"""A leader's actor that looks up the records of single units."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from argosy_core.rules.records import key_of
from argosy_core.store.store import Item

from ..fleet_indexes import FleetIndexes
from ..ports import Ports
from ..stored_units import StoredUnits
from .leader_actor import LeaderActor


class IndexedActor(LeaderActor):
    """Indexes the units, placements and states that it mirrors, in short turns, before it decides."""

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._indexes = FleetIndexes(self, self.on_mirror_ready)

    @property
    def stored(self) -> StoredUnits:
        """The mirrored units."""
        return self._indexes.stored

    def on_lead(self) -> None:
        """Free the indexes of mirrors that were dropped."""
        self._indexes.keep_only(self._pictures)

    def follow(self, prefix: bytes, is_needed: bool) -> None:
        """Start or stop mirroring and indexing a prefix."""
        super().follow(prefix, is_needed)
        if not is_needed:
            self._indexes.keep_only(self._pictures)

    def _on_read(self, prefix: bytes, items: Mapping[bytes, Item]) -> None:
        self._indexes.read(prefix, items)

    @property
    def is_mirrored(self) -> bool:
        """Whether all mirrors are complete and indexed, and follow the store."""
        return not self._indexes.is_reading and super().is_mirrored

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Keep the indexes up to date."""
        self._indexes.update(key, item, before)
        self.on_indexed(key, item)

    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """A mirrored key changed."""
        self.wake()

    def units_with(self, prefix: bytes) -> Iterator[str]:
        """The units that have a placement, or a state."""
        return self._indexes.by_unit[prefix].units()

    def machines_of(self, prefix: bytes, unit: str) -> list[str]:
        """The machines on which a unit has a placement, or a state."""
        return sorted(self._indexes.by_unit[prefix].machines(unit))

    def items_of(self, prefix: bytes, unit: str) -> dict[str, Item]:
        """The placements or states of a unit, by machine."""
        items = self.items(prefix)
        return {machine: items[key_of(prefix, machine, unit)] for machine in self.machines_of(prefix, unit)}
