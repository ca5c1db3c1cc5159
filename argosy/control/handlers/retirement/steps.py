"""Takes one step of a retirement, on the leader.

Each step asks the parts in order whether they are finished, and they answer from the cluster's present state. So any
step can be repeated, also by a new leader, and the machine is removed only when all parts agree at once.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from argosy_core.rules.records import MACHINES, key_of
from argosy_core.rules.retirement.records import Phase, Retirement
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes import retirements
from ...state import quorum
from ..machine import machines
from . import copies, traffic, vote, workloads
from .pending import BLOCKED_S, Pending

#: Seconds for which a retirement waits for its machine if that is lost, which allows for a reboot.
_LOST_S = 900.0
#: Seconds between two records of a copy that advances.
_RECORD_S = 60.0
#: Seconds before the removal, in which a client that follows it learns the addresses of the remaining voters.
_NOTICE_S = 3.0

_PARTS: dict[Phase, Callable[[Call, Retirement], Awaitable[Pending | None]]] = {
    Phase.UNITS: workloads.move,
    Phase.TRAFFIC: traffic.move,
    Phase.STORAGE: copies.move_storage,
    Phase.IMAGES: copies.move_images,
    Phase.VOTE: vote.move,
}


async def advance(call: Call, _: Arguments) -> None:
    """Do what the running retirement needs next, and record its progress."""
    await call.fleet.wait_until_ready()
    retirement, unchanged = await retirements.read(call)
    if retirement is None or retirement.phase.is_over:
        return
    await call.actor.events_taken()
    phase, pending = await _work(call, retirement)
    following = replace(retirement, operation=pending.operation or retirement.operation)
    now = round(call.wall(), 3)
    if (phase, pending.activity) != (retirement.phase, retirement.activity):
        following = following.at_step(phase, pending.activity, now)
    elif pending.advanced > retirement.since + _RECORD_S:
        following = replace(following, since=now, repeats_since=0.0)
    if now - following.since >= pending.limit_s:
        await retirements.abandon(call, replace(following, phase=Phase.FAILED), unchanged)
    elif following != retirement:
        await call.transaction([unchanged], [retirements.put(following)])


async def _work(call: Call, retirement: Retirement) -> tuple[Phase, Pending]:
    """Work on the first part that is not finished, and return its phase and what remains of it."""
    fleet = call.fleet
    machine = retirement.machine
    status = await call.status()
    is_known = key_of(MACHINES, machine) in fleet.items(MACHINES)
    if not is_known and retirement.phase is not Phase.REMOVAL:
        return Phase.CANCELED, Pending(f"{retirement.name} was removed before everything had left it")
    if retirement.phase is Phase.REMOVAL and status.leader != machine and quorum.may_leave(fleet, status, machine):
        await call.actor.sleep(_NOTICE_S)
        await machines.expel(call, machine, retirement.name)
        return Phase.DONE, Pending("retired")
    if not fleet.is_alive(machine):
        return retirement.phase, Pending(f"{retirement.name} is lost", _LOST_S)
    if not fleet.orders(machine).is_retiring:
        return retirement.phase, Pending(f"{retirement.name} is no longer drained", limit_s=0.0)
    for phase, move in _PARTS.items():
        try:
            pending = await move(call, retirement)
        except (BadRequest, Failed) as error:
            pending = Pending(str(error), BLOCKED_S)
        if pending is not None:
            return phase, pending
    return Phase.REMOVAL, Pending("leaving the cluster")
