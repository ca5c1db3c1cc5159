"""Tells the scheduler which units may still write to storage that their files no longer give them.

A placement lists the storage that its machine may start the unit with, and a state lists that of the run in progress.
A machine stores the state before it starts a run, and only if the placement is unchanged, so one of the two always
names a writer.  Other units get the storage when neither does.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator
from typing import NamedTuple

from argosy_core.rules.apps.one_off import held_databases
from argosy_core.rules.records import (
    PLACES,
    STATES,
    UNITS,
    Desired,
    PlaceRecord,
    StateRecord,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.scheduling.members import Members, keep
from argosy_core.rules.volumes import writes
from argosy_core.store.store import Item

from ...stored_units import unit_record
from .inventory import Items

_FIELD = b'"writes":'
_ANYWHERE = ""


class Predecessor(NamedTuple):
    """A unit that has to end before another one gets its storage."""

    unit: str
    machine: str
    storage: str


class Handovers:
    """An index of the writers that are on their way out."""

    def __init__(self, items: Items) -> None:
        self._items = items
        self._machines: dict[bytes, Members] = {PLACES: {}, STATES: {}}  # by unit: where that record lists storage
        self._leaving: dict[tuple[str, str], list[Predecessor]] = {}  # by machine and unit
        self._index: dict[tuple[str, str], dict[Predecessor, None]] = {}  # by the results of :func:`_index_keys`

    def update(self, key: bytes) -> None:
        """Apply a change of any key."""
        if key.startswith((PLACES, STATES)):
            prefix = PLACES if key.startswith(PLACES) else STATES
            self.note_record(prefix, *names_in(prefix, key), self._items(prefix).get(key))
        elif key.startswith(UNITS):
            unit = name_in(UNITS, key)
            for known in self._machines.values():
                for machine in sorted(known.get(unit, ())):
                    self._examine(machine, unit)

    def note_record(self, prefix: bytes, machine: str, unit: str, item: Item | None) -> None:
        """Apply a placement or a state that the caller has read."""
        known = self._machines[prefix]
        has_storage = item is not None and _FIELD in item.value
        if has_storage or unit in known:
            keep(known, unit, machine, has_storage)
            self._examine(machine, unit)

    def predecessor(
        self, unit: str, machine: str, gained: Collection[str], local: Container[str], alive: Container[str]
    ) -> Predecessor | None:
        """A unit that has to end before this one may write to ``gained``.

        ``local``: the volumes of which each machine has its own.  Any other storage may be a network share.
        """
        for storage in gained if self._index else ():
            where = machine if storage in local else _ANYWHERE
            for name in (*writes.enclosing(storage), f"{storage}/"):
                for other in self._index.get((where, name), ()):
                    if other.unit != unit and other.machine in alive:
                        return other
        return None

    def _examine(self, machine: str, unit: str) -> None:
        for one in self._leaving.pop((machine, unit), ()):
            for key in _index_keys(one):
                del self._index[key][one]
                if not self._index[key]:
                    del self._index[key]
        for storage in sorted(set(self._given_up(machine, unit))):
            one = Predecessor(unit, machine, storage)
            self._leaving.setdefault((machine, unit), []).append(one)
            for key in _index_keys(one):
                self._index.setdefault(key, {})[one] = None

    def _given_up(self, machine: str, unit: str) -> Iterator[str]:
        stored = self._items(UNITS).get(key_of(UNITS, unit))
        wanted = unit_record(stored.value).on(machine) if stored is not None else None
        for prefix in (PLACES, STATES):
            if (item := self._items(prefix).get(key_of(prefix, machine, unit))) is None:
                continue
            record = PlaceRecord.load(item.value) if prefix == PLACES else StateRecord.load(item.value)
            if wanted is None or wanted.desired is not Desired.LAUNCHED:
                yield from record.writes
            elif record.hash != wanted.hash:
                yield from writes.beyond(record.writes, writes.written_by(unit, wanted.content))
            elif held := held_databases(unit, wanted.content):
                state = self._items(STATES).get(key_of(STATES, machine, unit))
                if state is None or not StateRecord.load(state.value).is_over:
                    yield from set(held).intersection(record.writes)


def _index_keys(one: Predecessor) -> list[tuple[str, str]]:
    """A writer is found by its storage, and with a trailing slash by each directory above that."""
    own, *above = writes.enclosing(one.storage)
    return [(where, name) for where in (one.machine, _ANYWHERE) for name in (own, *(f"{path}/" for path in above))]
