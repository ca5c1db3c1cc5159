"""Finds the copies of volumes, their users and their operations, and reaches the volumes of this machine."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from actors.leader.scheduling import inventory
from actors.storage.access import cluster_of
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.records import STORAGE_ID, VOLUMES, VolumeCopy, VolumeOperation, key_of, name_in, names_in
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.volumes import emptying, kept, old_copies, usage
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports.protocols import Volumes

from ..call import Call
from ..fleet_mirror import FleetMirror


def all_copies(fleet: FleetMirror) -> dict[tuple[str, str], VolumeCopy]:
    """Return the records of all volumes, by the volume's name and the machine's id."""
    copies = {}
    for key, item in fleet.items(VOLUMES).items():
        machine, volume = names_in(VOLUMES, key)
        if machine != STORAGE_ID:
            copies[volume, machine] = VolumeCopy.load(item.value)
    return copies


def volumes_of(fleet: FleetMirror, application: str) -> list[str]:
    """Return the names of an application's own volumes, which outlive its removal."""
    prefix = scoped(application, "")
    copies = (names_in(VOLUMES, key) for key in fleet.items(VOLUMES))
    local = {volume for machine, volume in copies if machine != STORAGE_ID and volume.startswith(prefix)}
    named = (name_in(REPLICATED, key) for key in fleet.items(REPLICATED))
    return sorted(local.union(volume for volume in named if volume.startswith(prefix) and is_replicated(fleet, volume)))


def is_replicated(fleet: FleetMirror, volume: str) -> bool:
    """Return whether a volume's data is in the replicated storage."""
    record = fleet.find(ReplicatedVolume, REPLICATED, volume)
    return record is not None and record.is_active


def find_copy(fleet: FleetMirror, volume: str, wanted: str) -> tuple[str, VolumeCopy]:
    """Return the id of the machine that has a volume, and the volume's record there.

    If several machines have it, ``wanted`` must be the id or the name of one of them.
    """
    copies = {machine: copy for (name, machine), copy in all_copies(fleet).items() if name == volume}
    if not copies:
        raise Missing(f"no machine has a volume {volume}; 'argosy volume list' shows them all")
    if wanted:
        copies = {machine: copy for machine, copy in copies.items() if wanted in (machine, copy.machine)}
    if len(copies) != 1:
        homes = ", ".join(sorted(copy.machine for copy in copies.values())) or f"not {wanted}"
        raise BadRequest(f"volume {volume} is on {homes}: name one machine that has it")
    [(machine, copy)] = copies.items()
    return machine, copy


def units_using(fleet: FleetMirror, machine: str, copy: VolumeCopy) -> list[str]:
    """Return the units that use a volume on a machine."""
    return [unit for unit in copy.units if machine in fleet.placements_of(unit) or machine in fleet.states_of(unit)]


def is_emptied(fleet: FleetMirror, volume: str, machine: str) -> bool:
    """Return whether a restore has begun to empty a machine's volume, and none has finished since."""
    item = fleet.items(VOLUMES).get(key_of(VOLUMES, machine, volume))
    return item is not None and bool(VolumeCopy.load(item.value).emptied)


def refuse_emptied(fleet: FleetMirror, volumes: Iterable[str]) -> None:
    """Raise :class:`Failed` if one of these volumes has incomplete data, which must not be used or copied."""
    wanted = set(volumes)
    for key, item in fleet.items(VOLUMES).items():
        if b'"emptied"' in item.value and names_in(VOLUMES, key)[1] in wanted:
            if emptied := VolumeCopy.load(item.value).emptied:
                raise Failed(emptying.about_incomplete(emptied))


def running_on(fleet: FleetMirror, volume: str) -> list[VolumeOperation]:
    """Return the unfinished operations on a volume."""
    return [
        operation
        for operation in inventory.volume_operations(fleet.items)
        if volume in operation.volumes and not operation.phase.is_over
    ]


async def with_volumes[T](call: Call, work: Callable[[Volumes], T]) -> T:
    """Run blocking work on this machine's volumes, outside the actor's thread."""
    volumes = call.host.ports.volumes
    if volumes is None:
        raise Failed("this host runs only the store: it has no volumes")
    done: T = await call.actor.outcome(lambda done: volumes.call(lambda: work(volumes), done))
    return done


def known_volumes(fleet: FleetMirror) -> usage.Volumes:
    """Return a new index of which machines have which volumes."""
    known = usage.Volumes()
    for (volume, machine), copy in all_copies(fleet).items():
        known.set(volume, machine, copy)
    for key, item in fleet.items(REPLICATED).items():
        known.set_replicated(name_in(REPLICATED, key), ReplicatedVolume.load(item.value))
    return known


async def own_storage(call: Call) -> StorageCluster | None:
    """Return the replicated storage if this cluster's own machines serve it."""
    cluster = cluster_of(await call.read(lambda store: store.live.get(CLUSTER), linearizable=False))
    return cluster if cluster is not None and cluster.members else None


def left_copies(fleet: FleetMirror) -> list[VolumeOperation]:
    """Return the restores that have left a volume's former data on a machine, where no unit uses it."""
    operations = inventory.volume_operations(fleet.items)
    found = kept.left_copies(operations, fleet.machines()) if operations else []
    return [one for one in found if key_of(VOLUMES, one.source, one.volume) not in fleet.items(VOLUMES)]


def returned_copies(fleet: FleetMirror) -> Iterator[tuple[str, str]]:
    """Yield the machine's name and their own for the old copies that machines have brought from a replaced cluster."""
    for key, item in fleet.items(VOLUMES).items():
        if b'"is_returned":true' in item.value and old_copies.origin(copy := VolumeCopy.load(item.value)):
            yield copy.machine, names_in(VOLUMES, key)[1]
