"""The replicated volumes that a unit's file asks for, and that do not exist yet."""

from __future__ import annotations

from typing import NamedTuple

from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.records import key_of
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.storage.snapshots import SNAPSHOTS, Snapshots
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume, creation_refusal, new_volume
from argosy_core.rules.unitfile.directives.volume_storage import VolumeStorage
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.usage import Volumes
from argosy_core.store import commands
from argosy_core.store.commands import Compare
from argosy_core.store.store import prefix_end

from .inventory import Items


class Creation(NamedTuple):
    """The records to write, by volume, and why their unit waits."""

    records: dict[str, ReplicatedVolume]
    reason: str


def lacking(spec: UnitSpec, known: Volumes) -> list[VolumeStorage]:
    """What a unit waits for.  A volume that a machine has, or that an operation delivers, stays what it is."""
    return [
        one
        for one in spec.volume_storage
        if one.kind != "local"
        and one.volume not in known.replicated
        and not known.copies(one.volume)
        and not known.is_awaited(one.volume)
        and all(operation.phase.is_over for operation in known.operations(one.volume))
    ]


def plan(asked: list[VolumeStorage], items: Items, unique: str = "") -> Creation:
    """Create all of these volumes, or none."""
    for one in asked:
        if key_of(REPLICATED, one.volume) in items(REPLICATED):
            return Creation({}, f"an earlier volume {one.volume} is still being filled or deleted")
    item = items(CLUSTER).get(CLUSTER)
    cluster = StorageCluster.load(item.value) if item is not None else None
    new = {
        one.volume: new_volume(
            one.volume, unique, "shared" if one.kind == "shared" else "block", one.size, choices.syncs(one, cluster)
        )
        for one in asked
    }
    why = creation_refusal(
        cluster,
        [ReplicatedVolume.load(item.value) for item in items(REPLICATED).values()],
        [Snapshots.load(item.value) for item in items(SNAPSHOTS).values()],
        new.values(),
    )
    if why:
        return Creation({}, f"its volume {asked[0].volume} cannot be created: {why}")
    return Creation(new, f"its volume {asked[0].volume} is being created")


def budget_guards(items: Items) -> list[Compare]:
    """Conditions that the storage is as it was read, and that no volume was added or has grown."""
    return [commands.modified_at(CLUSTER, items(CLUSTER)[CLUSTER].mod), none_written(items)]


def none_written(items: Items) -> Compare:
    """The condition that no record of a replicated volume was added or changed."""
    newest = max((item.mod for item in items(REPLICATED).values()), default=0)
    return commands.compare_range(REPLICATED, prefix_end(REPLICATED), "mod", "<", newest + 1)
