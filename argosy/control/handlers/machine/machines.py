"""Commands that list, show and remove machines, and set their metadata."""

from __future__ import annotations

import re
from collections.abc import Callable
from operator import methodcaller

from msgspec import UNSET, UnsetType
from msgspec.structs import asdict, replace

from actors.leader.scheduling.inventory import orders
from actors.operator.arguments import Arguments, MachineArguments
from actors.operator.verbs.machine import REMOVE, MachineDetails, MachineRow, MetadataArguments, RemoveArguments
from actors.pace import TURN_RECORDS, Pace
from actors.replica.messages import ChangeConfig, ReplicaStatus
from argosy_core.rules.conflicts import Request
from argosy_core.rules.figures.values import MachineFigures
from argosy_core.rules.network.records import MEMBERS, names_in_member_key
from argosy_core.rules.records import (
    AGENTS,
    LOCKS,
    MACHINES,
    ORDERS,
    REMOVED,
    UPDATES,
    MachineRecord,
    Orders,
    key_of,
    name_in,
)
from argosy_core.rules.storage.daemons import ROLE_KEY
from argosy_core.store import commands, kv
from argosy_core.store.store import Item, prefix_end
from kernel.defects import report_if_defect
from kernel.errors import BadRequest, Failed, Missing
from transport.ca import CERTIFICATE_DAYS

from ...call import Call
from ...changes.admission import admit_and_commit
from ...conditions import MachineCondition, conditions
from ...fleet_mirror import FleetMirror
from ...reboot_deadlines import is_rebooting
from ...state import quorum
from ...state.snapshots import take_part
from ..volume.storage import check_removal
from .cluster import show_status

#: The most metadata keys that operators may set on one machine, and the longest value in characters.
METADATA_MAX = 100
METADATA_VALUE_MAX = 256
#: Seconds for which a removal is recorded; the machine's certificate expires within that time.
REMOVED_S = (CERTIFICATE_DAYS + 1) * 86400
#: Seconds that another voter has to remove this one.
_REMOVE_S = 30.0


async def list_machines(call: Call, _: Arguments) -> list[MachineRow]:
    """All machines, by name."""
    return sorted(await rows(call, call.fleet.machines()), key=lambda row: row.name)


async def rows(call: Call, records: dict[str, MachineRecord]) -> list[MachineRow]:
    """The rows of these machines, in their order."""
    fleet = call.fleet
    try:
        voters = set((await call.status()).voters)
    except Exception as error:  # the rest of the list is known without a quorum, too
        report_if_defect(error)
        voters = set()
    found = await conditions(call, records, _members(fleet, records))
    made = list[MachineRow]()
    pace = Pace(call.actor)
    for machine, record in records.items():
        made.append(_row(fleet, machine, record, machine in voters, fleet.count_placed(machine), found[machine]))
        await pace.rows()
    return made


def _members(fleet: FleetMirror, records: dict[str, MachineRecord]) -> list[str]:
    """Those of these machines that are alive and have a copy of the store."""
    return [machine for machine, record in records.items() if record.role != "agent" and fleet.is_alive(machine)]


def _row(
    fleet: FleetMirror,
    machine: str,
    record: MachineRecord,
    is_voter: bool | UnsetType,
    units: int,
    condition: MachineCondition,
) -> MachineRow:
    figures = _figures(fleet, machine)
    return MachineRow(
        id=machine,
        name=record.name,
        address=record.address,
        metadata=fleet.orders(machine).merged(record.metadata),
        state=state_of(fleet, machine),
        voter=is_voter,
        role=record.role,
        units=units,
        version=record.version,
        slot=record.slot,
        system=record.system,
        last_seen_s=fleet.last_seen_s if fleet.is_alive(machine) else None,
        endpoint=record.endpoint,
        problems=condition.problems,
        cannot_write=condition.cannot_write,
        cpu=figures.cpu,
        cpus=figures.cpus,
        memory_bytes=figures.memory_bytes,
        memory_total_bytes=figures.memory_total_bytes,
        load=figures.load,
        disk_free_bytes=figures.disk_free_bytes,
        disk_used=figures.disk_used,
        argosy=record.argosy,
        stalled=fleet.is_stalled(machine),
    )


def _figures(fleet: FleetMirror, machine: str) -> MachineFigures:
    return (fleet.figures.machine(machine) if fleet.is_alive(machine) else None) or MachineFigures()


def state_of(fleet: FleetMirror, machine: str) -> str:
    """``ready``, ``quarantined``, ``draining``, ``drained``, ``rebooting``, ``lost``; ``unknown`` without a leader."""
    order = fleet.orders(machine)
    if is_rebooting(fleet, machine):
        return "rebooting"
    if not fleet.is_alive(machine):
        return "lost"
    if fleet.is_outdated and machine != fleet.here:
        return "unknown"
    if order.drain is None:
        return "quarantined" if order.quarantine else "ready"
    return "draining" if fleet.has_units(machine) else "drained"


async def show(call: Call, args: MachineArguments) -> MachineDetails:
    """One machine."""
    fleet = call.fleet
    machine = fleet.find_machine(args.machine)
    record = fleet.machines()[machine]
    units = sorted(call.fleet.units_on(machine))
    snapshot = await take_part(call, [machine], units)
    found = await conditions(call, {machine: record}, _members(fleet, {machine: record}))
    if machine not in found:
        raise Missing(f"machine {record.name} has just been removed")
    drain = fleet.orders(machine).drain
    running = [unit for unit in units if fleet.placements_of(unit, machine)]
    cpus, memory = snapshot.reserved(machine)
    row = asdict(_row(fleet, machine, record, UNSET, len(running), found[machine]))
    row["cpus"] = record.cpus
    details = MachineDetails(
        **row,
        architecture=record.architecture,
        systemd=record.systemd,
        supervisor=record.supervisor,
        engine=record.engine_version if record.engine_version is not None else "unknown",
        memory=record.memory,
        reserved_cpus=cpus,
        reserved_memory=memory,
        running=running,
        disks=_figures(fleet, machine).disks,
    )
    if fleet.is_alive(machine):
        details.cannot = fleet.verdict(machine, record).inabilities()
    if drain is not None:
        details.drain_reason = drain.reason
        details.drain_deadline = drain.deadline
        details.leaving = units
    return details


async def _other_voter(call: Call) -> str:
    """Another voter that works, preferably the leader; empty if there is none."""
    fleet = call.fleet
    status = await call.status()
    others = [voter for voter in sorted(status.voters) if voter != fleet.here and fleet.is_alive(voter)]
    return min(others, key=lambda voter: (voter != status.leader, fleet.is_stalled(voter)), default="")


async def remove(call: Call, args: RemoveArguments) -> bool:
    """Remove a lost machine, or a member that never registered, from the cluster permanently."""
    fleet = call.fleet
    await call.read(lambda store: None)  # Without a quorum, a machine that is off would still count as alive.
    status = await call.status()
    members = {member: status.name_of(member) for member in (*status.voters, *status.learners)}
    machine = fleet.find_machine(args.machine, members)
    name = fleet.machine_name(machine)  # This is the id of an unregistered member, so a namesake keeps its locks.
    if fleet.is_alive(machine):
        await _check_running(call, machine, args.force)
    elif fleet.find(MachineRecord, MACHINES, machine) is None:
        await _check_unregistered(call, machine, args.force)
    if not args.force:
        await check_removal(call, machine)
    if machine == fleet.here and (voter := await _other_voter(call)):
        # This host could write nothing after the first step, which takes it out of the store's members.
        return bool(await call.on(voter, REMOVE(machine=machine, force=args.force), _REMOVE_S))
    await expel(call, machine, name)
    return True


async def _check_running(call: Call, machine: str, is_forced: bool) -> None:
    """Refuse to remove a running machine, unless that is forced and leaves a quorum."""
    fleet = call.fleet
    name = fleet.machine_name(machine)
    status = await call.status()
    retire = f"'argosy machine retire {name}' moves everything off it, and removes it"
    if not is_forced:
        if not quorum.may_stop(fleet, status, machine):
            raise BadRequest(f"{name} is alive, and the quorum needs it, so keep it running; {retire}")
        raise BadRequest(f"{name} is alive; {retire}. Use --force for a compromised machine")
    if status.voters == [machine] and not status.external:
        raise Failed(f"{name} is the only voter, so keep it running; {retire}")
    _check_quorum(fleet, status, machine, name)


async def _check_unregistered(call: Call, machine: str, is_forced: bool) -> None:
    """Guard a member that has no lease like a running machine, if it answers the leader."""
    members = (await show_status(call, Arguments())).members
    if any(member.id == machine and member.seen and member.state == "active" for member in members):
        status = await call.status()
        name = status.name_of(machine)
        if not is_forced:
            raise BadRequest(f"{name} is alive, but has not registered yet; stop its host first, or use --force")
        _check_quorum(call.fleet, status, machine, name)


def _check_quorum(fleet: FleetMirror, status: ReplicaStatus, machine: str, name: str) -> None:
    if not quorum.may_leave(fleet, status, machine):
        causes = quorum.votes_in(fleet, status).removing(machine).causes()
        raise Failed(f"the cluster would have no quorum without {name}, because {causes}; first repair or remove those")


async def expel(call: Call, machine: str, name: str) -> None:
    """Take a machine out of the store's members, and revoke its access. Repeating this completes a partial removal."""
    record = call.fleet.find(MachineRecord, MACHINES, machine)
    lease = int(call.host.ports.rng.token()[:15], 16) + 1
    if record is None or record.role != "agent":
        await call.ask(call.actor.raft_ref, ChangeConfig("remove", machine))
    groups = await call.read(lambda store: [name_in(LOCKS, key) for key, _ in store.range(LOCKS, prefix_end(LOCKS))])
    for group in groups:  # it holds no lock any more, and waits for none
        await call.change(commands.lock_forget(group, name))
    await call.change(commands.lease_grant(lease, REMOVED_S * 1000))
    gone = [commands.delete(key_of(prefix, machine)) for prefix in (MACHINES, ORDERS, AGENTS, UPDATES)]
    await call.transaction([], [*gone, commands.put_leased(key_of(REMOVED, machine), b"{}", lease)])
    await _delete_members(call, machine)


async def _delete_members(call: Call, machine: str) -> None:
    """Delete the records of a machine's containers in all networks, whose members are searched page by page."""
    left: list[commands.Operation] = []
    first = MEMBERS
    while items := await call.read(methodcaller("range", first, prefix_end(MEMBERS), 0, TURN_RECORDS)):
        left += [commands.delete(key) for key, _ in items if names_in_member_key(key).machine == machine]
        first = items[-1][0] + b"\0"
    for at in range(0, len(left), kv.TXN_OPERATIONS_MAX):
        await call.transaction([], left[at : at + kv.TXN_OPERATIONS_MAX])


def check_metadata(metadata: dict[str, str]) -> None:
    """Raise :class:`BadRequest` unless an administrator may set these keys and values."""
    for key, value in metadata.items():
        if not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_./-]{0,127}", key):
            raise BadRequest(
                f"metadata key {key!r}: use letters and digits, and also _ . / - after the first character"
            )
        if len(value) > METADATA_VALUE_MAX or not value.isprintable() or "=" in value:
            raise BadRequest(
                f"metadata {key}: a value can have at most {METADATA_VALUE_MAX} printable characters, and no '='"
            )
    if ROLE_KEY in metadata:
        raise BadRequest(f"metadata {ROLE_KEY}: only 'argosy storage enable' and 'disable' change it")


async def set_metadata(call: Call, args: MetadataArguments) -> dict[str, str]:
    """Change a machine's metadata, and return all of it."""
    fleet = call.fleet
    machine = fleet.find_machine(args.machine)
    check_metadata(args.metadata)
    own = fleet.machines()[machine].metadata

    def change(orders: Orders) -> Orders:
        merged = {**orders.metadata, **args.metadata}
        merged = {key: value for key, value in merged.items() if value != own.get(key, "")}
        if len(merged) > METADATA_MAX:
            raise BadRequest(f"metadata_max: a machine can have at most {METADATA_MAX} keys, not {len(merged)}")
        return replace(orders, metadata=merged)

    revision = await change_orders(call, machine, change)
    await fleet.catch_up(ORDERS, revision)
    return fleet.orders(machine).merged(own)


async def change_orders(
    call: Call, machine: str, change: Callable[[Orders], Orders], request: Request | None = None
) -> int:
    """Change the stored orders of a machine, and admit ``request``; returns the revision of the change."""
    key = key_of(ORDERS, machine)
    for _ in range(2):  # The leader may be noting the images of a drain.
        item: Item | None = await call.read(lambda store: store.live.get(key))
        guards = [commands.modified_at(key, item.mod if item is not None else 0)]
        steps = [commands.put(key, change(orders(item)).dump())]
        commit = admit_and_commit(call, request, guards, steps) if request else call.transaction(guards, steps)
        if revision := await commit:
            return revision
    raise Failed(f"somebody else is changing {call.fleet.machine_name(machine)} right now; try again")
