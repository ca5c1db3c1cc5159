"""Stores what lost machines have done after a recovery."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from msgspec.structs import replace

from argosy_core.rules.cluster.late_writes import LATE_WRITES, LateWrites, Sighting, noted
from argosy_core.rules.cluster.lineage import LINEAGE, Lineage
from argosy_core.rules.records import key_of, name_in
from argosy_core.rules.troubles.acceptance import covers
from argosy_core.rules.troubles.data.late_writes import id_for, of_late_writes
from argosy_core.rules.troubles.trouble import Trouble
from argosy_core.store import commands
from argosy_core.store.store import Item, Store, prefix_end

#: The name of the actor that searches for late backups.
LATE_BACKUPS = "late-backups"
type Transaction = tuple[list[commands.Compare], list[commands.Operation]]


@dataclass(frozen=True, slots=True)
class SearchBackups:
    """Ask: search for late backups now, unless that was just done.  The answer comes when they are stored."""


def lineage_in(store: Store) -> Lineage:
    """Return the stored lineage, which is empty unless the cluster was recovered."""
    item = store.live.get(LINEAGE)
    return Lineage.load(item.value) if item is not None else Lineage()


def report(store: Store, sightings: Iterable[Sighting]) -> Transaction:
    """Return the conditions and the changes of a transaction.  Both are empty if the sightings tell nothing new."""
    lineage = lineage_in(store)
    by_machine: dict[str, list[Sighting]] = {}
    for sighting in sightings:
        by_machine.setdefault(sighting.machine, []).append(sighting)
    guards: list[commands.Compare] = []
    steps: list[commands.Operation] = []
    for machine, own in by_machine.items():
        key = key_of(LATE_WRITES, machine)
        item = store.live.get(key)
        record = known = LateWrites.load(item.value) if item is not None else None
        for sighting in own:
            record = noted(lineage, record, sighting)
        if record is not None and record != known:
            guards.append(commands.modified_at(key, item.mod if item is not None else 0))
            steps.append(commands.put(key, record.dump()))
    return guards, steps


def _stored(store: Store) -> list[tuple[str, LateWrites, Item]]:
    items = store.range(LATE_WRITES, prefix_end(LATE_WRITES))
    return [(name_in(LATE_WRITES, key), LateWrites.load(item.value), item) for key, item in items]


def troubles(store: Store) -> list[Trouble]:
    """Return the troubles that nobody has accepted."""
    return [of_late_writes(machine, record) for machine, record, _ in _stored(store) if not record.is_accepted]


def acceptance(store: Store) -> dict[str, bool]:
    """Return whether each of the troubles is accepted, by its id."""
    return {id_for(machine, record): record.is_accepted for machine, record, _ in _stored(store)}


def accept(store: Store, accepted: Collection[str], withdrawn: Collection[str], now: float) -> Transaction:
    """Return the transaction that accepts what has happened until now, or withdraws that."""
    guards: list[commands.Compare] = []
    steps: list[commands.Operation] = []
    for machine, record, item in _stored(store):
        trouble = id_for(machine, record)
        if covers({*accepted, *withdrawn}, trouble):
            until = 0.0 if covers(withdrawn, trouble) else max(now, record.until)
            guards.append(commands.modified_at(key_of(LATE_WRITES, machine), item.mod))
            steps.append(commands.put(key_of(LATE_WRITES, machine), replace(record, accepted_until=until).dump()))
    return guards, steps
