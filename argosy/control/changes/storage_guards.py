"""Keeps commands about units and machines from taking the replicated storage down."""

from __future__ import annotations

from collections.abc import Collection

from actors.storage.access import status_of
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.storage.judgement import reboot_blocker
from argosy_core.rules.storage.status import STATUS
from kernel.errors import BadRequest

from ..call import Call
from ..state.volumes import own_storage

#: Seconds between two looks at the copies.
POLL_S = 0.2


async def refuse_storage_units(call: Call, units: Collection[str]) -> None:
    """Refuse to change a unit of the storage, because that would stop its daemons on all machines."""
    named = [unit for unit in STORAGE_UNITS if unit in units]
    if named and await own_storage(call):
        remedy = "drain and reboot one machine at a time to restart it, or run 'argosy storage disable'"
        raise BadRequest(f"{named[0]} serves all replicated volumes, and cannot be changed; {remedy}")


async def drain_warnings(call: Call, machine: str) -> list[str]:
    """Return a warning if other members of the storage are drained too, since all then look ready for a reboot."""
    cluster = await own_storage(call)
    if cluster is None or cluster.member(machine) is None:
        return []
    others = [
        member.name
        for member in cluster.members
        if member.machine != machine and call.fleet.orders(member.machine).drain
    ]
    warning = (
        f"other members of the replicated storage are drained too ({', '.join(others)}); reboot only one at a time, "
        "and wait until 'argosy storage status' is healthy again, or all volumes stop"
    )
    return [warning] if others else []


async def await_copies(call: Call, machine: str, deadline: float, is_unknown: bool = False) -> str:
    """Wait until the storage lets a machine reboot. If the deadline passes first, return what prevents that.

    ``machine`` is an id or a name. With ``is_unknown`` it names no machine, and so may stand for any member.
    """
    while (cluster := await own_storage(call)) is not None:
        machine_id = next(
            (member.machine for member in cluster.members if machine in (member.machine, member.name)), ""
        )
        status = status_of(await call.read(lambda store: store.live.get(STATUS)))
        alive = [member.machine for member in cluster.members if call.fleet.is_alive(member.machine)]
        candidates = [member.machine for member in cluster.members] if is_unknown else [machine_id]
        blocker = next(
            filter(None, (reboot_blocker(cluster, status, candidate, alive) for candidate in candidates)), ""
        )
        if not blocker or call.actor.now() >= deadline:
            return blocker
        await call.actor.sleep(POLL_S)
    return ""
