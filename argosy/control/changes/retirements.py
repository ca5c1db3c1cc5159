"""Reads and changes the record of a retirement, together with the drain and the storage's state that belong to it."""

from __future__ import annotations

from msgspec.structs import replace

from actors.leader.scheduling.inventory import orders
from actors.storage.access import cluster_of
from argosy_core.rules.records import ORDERS, Drain, key_of
from argosy_core.rules.retirement.records import RETIREMENT, Phase, Retirement
from argosy_core.rules.storage import membership
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item
from kernel.errors import Failed

from ..call import Call

#: How often a cancellation is tried while the leader keeps recording progress.
_CANCEL_TRIES = 5


async def read_key(call: Call, key: bytes) -> tuple[Item | None, Compare]:
    """Return a key's item, and the condition that it has not changed since."""
    item = await call.read(lambda store: store.live.get(key))
    return item, commands.modified_at(key, item.mod if item is not None else 0)


async def read(call: Call) -> tuple[Retirement | None, Compare]:
    """Return the current or last retirement, and the condition that it has not changed since."""
    item, unchanged = await read_key(call, RETIREMENT)
    return Retirement.load(item.value) if item is not None else None, unchanged


def put(retirement: Retirement) -> Operation:
    """Return the operation that stores a retirement."""
    return commands.put(RETIREMENT, retirement.dump())


async def abandon(call: Call, ended: Retirement, unchanged: Compare) -> bool:
    """Store a failed or canceled retirement, and put its machine back into service. What has moved stays moved."""
    guards = [unchanged]
    steps = [put(replace(ended, since=call.wall()))]
    key = key_of(ORDERS, ended.machine)
    item, guard = await read_key(call, key)
    if orders(item).is_retiring:
        drain = ended.former_drain
        if drain is not None:  # Its deadline begins anew, or it might stop at once what has failed to move.
            drain = Drain(call.wall(), call.wall() + drain.deadline - drain.since, drain.reason)
        guards.append(guard)
        steps.append(commands.put(key, replace(orders(item), drain=drain).dump()))
    item, guard = await read_key(call, CLUSTER)
    cluster = cluster_of(item)
    if cluster is not None and any(member.is_emptying for member in cluster.members):
        guards.append(guard)
        steps.append(commands.put(CLUSTER, membership.emptying(cluster, "").dump()))
    return bool(await call.transaction(guards, steps))


async def cancel(call: Call, machine: str) -> bool:
    """Cancel a machine's retirement, or dismiss its failure. Return whether it had either."""
    for _ in range(_CANCEL_TRIES):
        retirement, unchanged = await read(call)
        if retirement is None or retirement.machine != machine or retirement.phase in (Phase.DONE, Phase.CANCELED):
            return False
        if retirement.phase is Phase.REMOVAL:
            raise Failed(f"it is too late to cancel the retirement: {retirement.name} is being removed")
        canceled = replace(retirement, phase=Phase.CANCELED, activity=f"{call.caller} has canceled it")
        if await abandon(call, canceled, unchanged):
            return True
    raise Failed("the retirement is changing right now; try again")
