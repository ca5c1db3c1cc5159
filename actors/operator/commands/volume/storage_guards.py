"""Keeps commands about units and machines from taking the replicated storage down."""

from __future__ import annotations

from collections.abc import Collection

from fleet.storage.cluster import CLUSTER, StorageCluster
from fleet.storage.daemons import STORAGE_UNITS
from fleet.storage.judgement import reboot_blocker
from fleet.storage.status import STATUS
from kernel.errors import BadRequest

from ....storage.access import cluster_of, status_of
from ...call import Call

#: Seconds between two looks at the copies.
POLL_S = 0.2


async def own_storage(call: Call) -> StorageCluster | None:
    """The storage, if this cluster's machines serve it."""
    cluster = cluster_of(await call.read(lambda store: store.live.get(CLUSTER), linearizable=False))
    return cluster if cluster is not None and cluster.members else None


async def refuse_storage_units(call: Call, units: Collection[str]) -> None:
    """A change of such a unit would stop its daemons on all machines."""
    if (named := [unit for unit in STORAGE_UNITS if unit in units]) and await own_storage(call):
        remedy = "drain and reboot one machine at a time to restart it, or run 'argosy storage disable'"
        raise BadRequest(f"{named[0]} serves all replicated volumes, and cannot be changed; {remedy}")


async def drain_warnings(call: Call, machine: str) -> list[str]:
    """What an operator must know who has drained a machine: two members may both look ready for a reboot."""
    if (cluster := await own_storage(call)) is None or cluster.member(machine) is None:
        return []
    others = [one.name for one in cluster.members if one.machine != machine and call.fleet.orders(one.machine).drain]
    warning = (
        f"other members of the replicated storage are drained too ({', '.join(others)}); reboot only one at a time, "
        "and wait until 'argosy storage status' is healthy again, or all volumes stop"
    )
    return [warning] if others else []


async def await_copies(call: Call, machine: str, deadline: float, is_unknown: bool = False) -> str:
    """Wait until the storage lets a machine reboot, given by id or name; returns why it still does not.

    ``is_unknown``: the name is not that of a machine, so it may stand for any member.
    """
    while (cluster := await own_storage(call)) is not None:
        own = next((one.machine for one in cluster.members if machine in (one.machine, one.name)), "")
        status = status_of(await call.read(lambda store: store.live.get(STATUS)))
        alive = [one.machine for one in cluster.members if call.fleet.is_alive(one.machine)]
        meant = [one.machine for one in cluster.members] if is_unknown else [own]
        blocker = next(filter(None, (reboot_blocker(cluster, status, one, alive) for one in meant)), "")
        if not blocker or call.actor.now() >= deadline:
            return blocker
        await call.actor.sleep(POLL_S)
    return ""
