"""The commands that begin and show a retirement."""

from __future__ import annotations

from itertools import islice

from msgspec.structs import replace

from actors.leader.scheduling.inventory import orders
from actors.operator.arguments import MachineArguments
from actors.operator.verbs.retirement import Lookup, Progress, RetireArguments
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import ORDERS, Drain, key_of
from argosy_core.rules.retirement.records import NAMED_MAX, Retirement
from argosy_core.store import commands
from kernel.errors import Failed, Missing

from ...call import Call
from ...changes import retirements
from ...changes.admission import admit_and_commit
from . import workloads
from .planning import plan

#: The deadline of a retirement's drain, in seconds. It must never arrive, because it would stop what has not moved.
_DRAIN_S = 10 * 365 * 86400


async def retire(call: Call, args: RetireArguments) -> Progress:
    """Begin to retire a machine, unless something cannot leave it. A retirement that is running is left as it is."""
    fleet = call.fleet
    machine = fleet.find_machine(args.machine)
    previous, is_still_last = await retirements.read(call)
    if previous is not None and previous.machine == machine and not previous.phase.is_over:
        return _progress(call, previous)
    key = key_of(ORDERS, machine)
    item, has_same_orders = await retirements.read_key(call, key)
    planned = await plan(call, args)
    if planned.blockers:
        raise Failed(f"{planned.name} cannot retire, and nothing was changed: {planned.blockers[0].reason}")
    now = round(call.wall(), 3)
    targets = ((move.volumes[0], move.target) for move in planned.moves)
    retirement = Retirement(
        machine=machine,
        name=planned.name,
        since=now,
        former_drain=orders(item).drain,
        destination=fleet.find_machine(args.to) if args.to else "",
        targets=dict(islice(targets, NAMED_MAX)),
        services=tuple(workloads.healthy_services(fleet, sorted(fleet.units_on(machine))[:NAMED_MAX])),
    )
    drained = replace(orders(item), drain=Drain(now, now + _DRAIN_S, "retirement", retires=True))
    steps = [retirements.put(retirement), commands.put(key, drained.dump())]
    if not await admit_and_commit(call, Request(Kind.DRAIN), [is_still_last, has_same_orders], steps):
        raise Failed("another command is changing the machines right now; try again")
    return _progress(call, retirement)


async def show(call: Call, args: MachineArguments) -> Lookup:
    """Show the retirement of a machine. The last machine that has retired is still known by its name and ID."""
    retirement, _ = await retirements.read(call)
    try:
        machine = call.fleet.find_machine(args.machine)
    except Missing:
        if retirement is None or args.machine not in (retirement.machine, retirement.name):
            raise
        machine = retirement.machine
    if retirement is None or retirement.machine != machine:
        return Lookup()
    return Lookup(_progress(call, retirement))


def _progress(call: Call, retirement: Retirement) -> Progress:
    copies = workloads.operations_on(call.fleet, retirement.machine)
    return Progress(
        machine=retirement.machine,
        name=retirement.name,
        phase=retirement.phase,
        activity=retirement.activity,
        is_stalled=retirement.is_stalled(call.wall()),
        done_bytes=sum(min(copy.done_bytes, copy.total_bytes) for copy in copies),
        total_bytes=sum(copy.total_bytes for copy in copies),
        is_own_socket=call.is_local and call.host.machine == retirement.machine,
    )
