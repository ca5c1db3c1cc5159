"""Stores what lost machines have done after a recovery."""

from __future__ import annotations

from collections.abc import Iterable

from brain import commands
from brain.store import Store
from fleet.cluster.late_writes import LATE_WRITES, LateWrites, Sighting, noted
from fleet.cluster.lineage import LINEAGE, Lineage
from fleet.records import key_of


def lineage_in(store: Store) -> Lineage:
    """Return the stored lineage, which is empty unless the cluster was recovered."""
    item = store.live.get(LINEAGE)
    return Lineage.load(item.value) if item is not None else Lineage()


def report(store: Store, sightings: Iterable[Sighting]) -> tuple[list[commands.Compare], list[commands.Operation]]:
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
