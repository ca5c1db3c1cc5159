"""An index of the placements or the states that a mirror has, which is built in short turns."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice

from argosy_core.rules.records import names_in
from argosy_core.store.store import Item

from .replica.window import scan
from .unit_keys import UnitKeys


class RecordIndex:
    """The machines of each unit, and the number of units of each machine.  A query first reads what is left."""

    def __init__(self, prefix: bytes, items: Mapping[bytes, Item]) -> None:
        self._prefix = prefix
        self._unread: Iterator[bytes] | None = scan(items)
        self._deleted: set[bytes] = set()  # while it is read: the scan may have fetched them before
        self._keys = UnitKeys()
        self._counts: dict[str, int] = {}

    def read_more(self, keys: int | None = None) -> bool:
        """Index so many more keys, by default all; returns whether all are."""
        if self._unread is not None:
            some = list(islice(self._unread, keys))
            for key in some:
                if key not in self._deleted:
                    self.update(key, True)
            if keys is None or len(some) < keys:
                self._unread = None
                self._deleted = set()
        return self._unread is None

    def update(self, key: bytes, exists: bool) -> None:
        """Note that a key was created or deleted."""
        (machine, unit), counts = names_in(self._prefix, key), self._counts
        if exists:
            if self._keys.add(unit, machine):
                counts[machine] = counts.get(machine, 0) + 1
            return
        if self._unread is not None:
            self._deleted.add(key)
        if self._keys.remove(unit, machine):
            counts[machine] -= 1
            if not counts[machine]:
                del counts[machine]

    def machines(self, unit: str) -> tuple[str, ...]:
        """The machines on which a unit has a record."""
        self.read_more()
        return self._keys.of(unit)

    def units(self) -> Iterator[str]:
        """The units that have a record."""
        self.read_more()
        return iter(self._keys)

    def count(self, machine: str) -> int:
        """The number of records of a machine."""
        self.read_more()
        return self._counts.get(machine, 0)
