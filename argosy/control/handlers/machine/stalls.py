"""Commands that set the grace period of stalled machines, and end it for one."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs.cluster import StallGrace, StallGraceArguments
from actors.operator.verbs.machine import EndedGrace, EndGraceArguments
from argosy_core.rules.cluster.grace import GRACE, GRACE_S_MAX, GracePeriod
from argosy_core.rules.cluster.stalls import STALLS, StallRecord
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...call import Call

#: Seconds between two looks at the lease that is to end.
_POLL_S = 0.1


async def stall_grace(call: Call, args: StallGraceArguments) -> StallGrace:
    """Show or change the grace period.  It also applies to the stalls that are under way."""
    if args.grace_s is not None:
        if not 0 <= args.grace_s <= GRACE_S_MAX:
            raise BadRequest(f"the grace period must be between 0 and {GRACE_S_MAX:g} s, not {args.grace_s:g} s")
        await call.change(commands.put(GRACE, GracePeriod(args.grace_s).dump()))
    item = await call.read(lambda store: store.live.get(GRACE))
    return StallGrace((GracePeriod.load(item.value) if item is not None else GracePeriod()).seconds)


async def end_grace(call: Call, args: EndGraceArguments) -> EndedGrace:
    """Ask the leader to spare a stalled machine no longer, and wait until its lease has run out."""
    machine = call.fleet.find_machine(args.machine)
    name = call.fleet.machine_name(machine)
    key = key_of(STALLS, machine)
    deadline = call.actor.now() + args.within
    lease = 0
    while (item := await call.read(lambda store: store.live.get(key))) is not None and lease in (0, item.lease):
        lease = item.lease
        record = StallRecord.load(item.value)
        if not record.is_canceled:
            cancel = commands.put_leased(key, replace(record, is_canceled=True).dump(), lease)
            await call.transaction([commands.modified_at(key, item.mod)], [cancel])
            call.repeat_reads_until(deadline)
        elif call.actor.now() >= deadline:
            raise Failed(f"the lease of {name} has not run out yet; it ends unless the host renews it first")
        await call.actor.sleep(_POLL_S)
    alive = await call.read(lambda store: store.live.get(key_of(ALIVE, machine)))
    if alive is not None and not lease:
        raise Failed(f"{name} is not stalled; 'argosy machine drain {name}' moves its units")
    if alive is not None and alive.lease == lease:
        raise Failed(f"{name} has renewed its lease in the meantime, and keeps its units")
    return EndedGrace(name)
