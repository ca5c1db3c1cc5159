"""Commands about the reboot lock."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from actors.lock_manager import WAIT_S_MAX, Acquire, LockStatus, Release, SetMax
from actors.operator.arguments import MachineArguments
from actors.operator.verbs.lock import AcquireArguments, GroupArguments, HolderArguments, MaxArguments, ReleaseArguments
from actors.operator.verbs.lock_status import GroupStatus
from actors.replica.messages import NO_LEADER, TIMED_OUT, ReplicaError
from actors.update.releases import GROUP, GROUP_KEY
from argosy_core.rules.records import LOCKS, UPDATES, key_of, name_in
from argosy_core.store import locks
from kernel.errors import ArgosyError, BadRequest, Failed

from ...call import Call
from ...changes.storage_guards import POLL_S, await_copies
from ...fleet_mirror import FleetMirror
from ...state.volumes import own_storage
from .machines import change_orders

#: FleetLock's clients can create a lock group only while there are fewer than this.
CLIENT_GROUPS_MAX = 1000
#: Seconds for which ``lock allow`` lasts.
_ALLOWED_S = 3600.0


class Reserved(ArgosyError):
    """The lock is for machines that update themselves, or the storage needs the machine."""

    code = "reserved"


async def show(call: Call, args: GroupArguments) -> list[GroupStatus]:
    """The holders and waiters of one lock, or of all."""
    found: list[GroupStatus] = await call.ask(_manager(call), LockStatus(args.group))
    return found


async def acquire(call: Call, args: AcquireArguments) -> Any:
    """Take a slot of a lock."""
    if not 0 <= args.wait <= WAIT_S_MAX:  # also refuses NaN
        raise BadRequest(f"--wait {args.wait}: seconds from 0 to {WAIT_S_MAX:g}")
    _check_client(call.fleet, args)
    group = args.group or "default"
    by = args.by or "operator"
    deadline = call.actor.now() + args.wait
    is_unknown = args.by == locks.FLEET_LOCK and args.machine not in _machine_names(call.fleet)
    if blocker := await await_copies(call, args.machine, deadline, is_unknown):
        raise Reserved(f"{args.machine} must not reboot: {blocker}")
    while True:
        wait = max(0.0, deadline - call.actor.now())
        answer = await call.ask(_manager(call), Acquire(group, args.machine, args.reason, wait, by), wait + 6.0)
        if not answer.get("is_held_back"):
            break
        if not args.wait:
            return answer
        if not wait:
            raise ReplicaError(TIMED_OUT, f"the lock was not granted in time: {answer['quorum']}")
        await call.actor.sleep(min(POLL_S, wait))
    blocker = await _await_members(call, args.machine, deadline, is_unknown)
    if wait and not blocker:  # the last holder has just rebooted
        blocker = await await_copies(call, args.machine, deadline, is_unknown)
    if blocker:
        await call.ask(_manager(call), Release(group, args.machine, answer["token"], False, by))
        raise Reserved(f"{args.machine} must not reboot: {blocker}")
    return answer


def _machine_names(fleet: FleetMirror) -> set[str]:
    return {name for machine, record in fleet.machines().items() for name in (machine, record.name)}


async def _await_members(call: Call, machine: str, deadline: float, is_unknown: bool) -> str:
    """Wait until no other member of the storage has held a slot for longer; returns which one still has.

    Whoever reboots under a name that is no machine's, as Zincati does, may be a member.
    """
    while (cluster := await own_storage(call)) is not None:
        members = {name for one in cluster.members for name in (one.machine, one.name)}
        if machine not in members and not is_unknown:
            break
        groups: list[GroupStatus] = await call.ask(_manager(call), LockStatus(""))
        known = _machine_names(call.fleet)
        holders = [
            (one.token, one.machine)
            for group in groups
            for one in group.holders
            if one.machine in members or (one.machine not in known and one.reason == "reboot")
        ]
        if not holders or (first := min(holders)[1]) == machine:
            break
        if call.actor.now() >= deadline:
            keeps = "also keeps" if first in members else "may keep"
            return f"{first}, which {keeps} copies of the storage, holds a reboot lock"
        await call.actor.sleep(POLL_S)
    return ""


async def release(call: Call, args: ReleaseArguments) -> Any:
    """Release a slot of a lock."""
    _check_client(call.fleet, args)
    message = Release(args.group or "default", args.machine, args.token, args.force, args.by or "operator")
    return await call.ask(_manager(call), message)


async def allow(call: Call, args: MachineArguments) -> bool:
    """Let a machine reboot for a while, although a full disk or a broken link would cost the quorum."""
    until = round(call.wall() + _ALLOWED_S, 3)
    machine = call.fleet.find_machine(args.machine)
    await change_orders(call, machine, lambda orders: replace(orders, may_reboot_until=until))
    return True


async def set_max(call: Call, args: MaxArguments) -> Any:
    """Change the number of slots of a lock."""
    return await call.ask(_manager(call), SetMax(args.group or "default", args.max))


def _manager(call: Call) -> Any:
    ref = call.actor.system.find("lock-manager")
    if ref is None:
        raise Failed("the lock manager is not running on this host")
    return ref


def _check_client(fleet: FleetMirror, args: HolderArguments) -> None:
    """Keep FleetLock's clients, which do not authenticate, away from the locks of machines that update themselves."""
    if args.by != locks.FLEET_LOCK:
        return
    group = args.group or "default"
    known = fleet.items(LOCKS)
    if len(known) >= CLIENT_GROUPS_MAX and key_of(LOCKS, group) not in known:
        raise Reserved(f"client_groups_max: there are {len(known)} groups already; an operator can add another one")
    if not fleet.is_ready(UPDATES):
        raise ReplicaError(NO_LEADER, "this host does not know yet which machines have update slots")
    machines = fleet.machines()
    for machine in (name_in(UPDATES, key) for key in fleet.items(UPDATES)):
        about = machines.get(machine)
        if about is None:
            continue
        if args.machine in (machine, about.name):
            raise Reserved(f"{args.machine} has update slots: only its own updater takes and releases its lock")
        if (fleet.orders(machine).merged(about.metadata).get(GROUP_KEY) or GROUP) == group:
            raise Reserved(f"group {group} has machines with update slots; FleetLock's clients use another group")
