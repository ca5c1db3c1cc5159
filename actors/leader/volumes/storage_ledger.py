"""Reads the ledger of the replicated storage, with the conditions under which room may be promised."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from argosy_core.rules.records import ALIVE, MACHINES, MachineRecord, Record, key_of, name_in
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.snapshots import SNAPSHOTS, Snapshots
from argosy_core.rules.storage.volumes import CLIENTS, REPLICATED, USAGE, ReplicatedVolume, VolumeUsage
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item, Store, prefix_end


class StoredLedger(NamedTuple):
    """The ledger, and the conditions that no room has been promised since."""

    ledger: Ledger
    guards: list[Compare]


def read(store: Store) -> StoredLedger:
    """The ledger in a store."""
    return of_items(items_in(store))


def items_in(store: Store) -> Callable[[bytes], Mapping[bytes, Item]]:
    """A store, as mirrors show it."""
    return lambda prefix: dict(store.range(prefix, prefix_end(prefix)))


def of_items(items: Callable[[bytes], Mapping[bytes, Item]]) -> StoredLedger:
    """The ledger in mirrors."""
    if (cluster := items(CLUSTER).get(CLUSTER)) is None:
        return StoredLedger(Ledger(), [])

    def records[R: Record](kind: type[R], prefix: bytes) -> dict[str, R]:
        return {name_in(prefix, key): kind.load(item.value) for key, item in items(prefix).items()}

    def unchanged(prefix: bytes) -> Compare:
        newest = max((item.mod for item in items(prefix).values()), default=0)
        return commands.compare_range(prefix, prefix_end(prefix), "mod", "<", newest + 1)

    ledger = Ledger(
        StorageCluster.load(cluster.value),
        records(ReplicatedVolume, REPLICATED),
        records(Snapshots, SNAPSHOTS),
        records(VolumeUsage, USAGE),
        frozenset(name_in(CLIENTS, key) for key in items(CLIENTS)),
    )
    return StoredLedger(
        ledger, [commands.modified_at(CLUSTER, cluster.mod), unchanged(REPLICATED), unchanged(SNAPSHOTS)]
    )


def put_volume(volume: str, record: ReplicatedVolume) -> Operation:
    """Store the record of a replicated volume."""
    return commands.put(key_of(REPLICATED, volume), record.dump())


def put_snapshots(record: ReplicatedVolume, found: Snapshots) -> tuple[list[Compare], list[Operation]]:
    """The transaction that records a volume's snapshots, unless it has been deleted."""
    exists = commands.compare(key_of(CLIENTS, record.name), "mod", ">", 0)
    return [exists], [commands.put(key_of(SNAPSHOTS, record.name), found.dump())]


def mounters(items: Callable[[bytes], Mapping[bytes, Item]]) -> dict[str, str]:
    """The names of the live machines that can mount replicated volumes, by id; voters first."""
    alive = items(ALIVE)
    machines = {name_in(MACHINES, key): MachineRecord.load(item.value) for key, item in items(MACHINES).items()}
    able = [one for one, record in machines.items() if record.cannot_mount == "" and key_of(ALIVE, one) in alive]
    return {one: machines[one].name for one in sorted(able, key=lambda one: (machines[one].role == "agent", one))}
