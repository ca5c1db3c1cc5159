"""Commands that list volumes, show their paths and forget them, and the lookups that other commands share."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from brain import commands
from brain.commands import Compare, Operation
from fleet import claims, conflicts
from fleet.conflicts import Kind, Request
from fleet.records import (
    MACHINES,
    STORAGE_ID,
    VOLUME_OPERATIONS,
    VOLUMES,
    MachineRecord,
    VolumeCopy,
    VolumeOperation,
    VolumePhase,
    key_of,
    name_in,
    names_in,
)
from fleet.storage.volumes import CLIENTS, REPLICATED, USAGE, Clients, ReplicatedVolume, VolumeUsage
from fleet.volumes import host_paths, missing_paths, old_copies, presence
from fleet.volumes import operations as volume_operations
from fleet.volumes.usage import is_awaited
from kernel._aliases import keep_old_names
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports import Volumes

from ....leader import inventory
from ....pace import Pace
from ...arguments import Arguments
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...verbs import volume as volume_verbs
from ...verbs.volume import VolumeArguments
from ..admission import admit

T = TypeVar("T")
#: Seconds for one step of a copy on one machine.
STEP_S = 120.0


#: Reading so many keys costs as much as making one row.
_KEYS_PER_ROW = 10


def all_copies(fleet: FleetMirror) -> dict[tuple[str, str], VolumeCopy]:
    """All volumes, by volume and machine."""
    found = {}
    for key, item in fleet.items(VOLUMES).items():
        machine, volume = names_in(VOLUMES, key)
        if machine != STORAGE_ID:
            found[volume, machine] = VolumeCopy.load(item.value)
    return found


def is_replicated(fleet: FleetMirror, volume: str) -> bool:
    """Whether a volume's data is in the replicated storage."""
    record = fleet.find(ReplicatedVolume, REPLICATED, volume)
    return record is not None and record.is_active


def find_copy(fleet: FleetMirror, volume: str, wanted: str) -> tuple[str, VolumeCopy]:
    """The machine that has a volume, by its id, and the volume's record there; ``wanted``: its id or name."""
    found = {machine: copy for (name, machine), copy in all_copies(fleet).items() if name == volume}
    if not found:
        raise Missing(f"no machine has a volume {volume}; 'argosy volume list' shows them all")
    if wanted:
        found = {machine: copy for machine, copy in found.items() if wanted in (machine, copy.machine)}
    if len(found) != 1:
        there = ", ".join(sorted(copy.machine for copy in found.values())) or f"not {wanted}"
        raise BadRequest(f"volume {volume} is on {there}: name one machine that has it")
    [(machine, copy)] = found.items()
    return machine, copy


def units_using(fleet: FleetMirror, machine: str, copy: VolumeCopy) -> list[str]:
    """The units that use a volume on a machine."""
    return [unit for unit in copy.units if machine in fleet.placements_of(unit) or machine in fleet.states_of(unit)]


def running_on(fleet: FleetMirror, volume: str) -> list[VolumeOperation]:
    """The unfinished operations on a volume."""
    return [one for one in inventory.volume_operations(fleet.items) if volume in one.volumes and not one.phase.is_over]


def refuse_busy(operations: list[VolumeOperation]) -> None:
    """Raise :class:`Failed` if one of these operations prevents the maintenance of its volumes."""
    for operation in operations:
        conflicts.decide([claims.of_volume(operation)], Request(Kind.VOLUME_MAINTENANCE, volumes=operation.volumes))


class CopyProgress(Struct):
    """How far the copy of an operation's present phase is; ``rate``: in bytes per second."""

    done_bytes: int
    total_bytes: int
    rate: int
    seconds_left: float | None


class VolumeRow(Struct):
    """A volume on a machine.

    ``state``: ready, old, lost, moving, converting, restoring, importing or missing; ``moving_to``: the name of its
    next machine; ``operation``: a move or restore that is under way, or the last one if that has failed.
    """

    volume: str
    machine: str
    state: str
    moving_to: str
    units: list[str]
    operation: str = ""
    kind: str = "local"  # or block, or shared
    size: int | None = None  # bytes, of a replicated one
    used: int | None = None
    copy: CopyProgress | None = None


def list_volumes(call: Call, _: Arguments) -> list[VolumeRow]:
    """All volumes, with the units that exist, and those that are being restored without a machine that has them."""
    rows: list[VolumeRow] = []
    for _step in _add_rows(call.fleet, rows):
        pass
    return rows


async def list_volumes_in_turns(call: Call, _: Arguments) -> list[VolumeRow]:
    """As :func:`list_volumes`, but the host does other work in between."""
    rows, pace = list[VolumeRow](), Pace(call.actor)
    for _step in _add_rows(call.fleet, rows):
        await pace.rows()
    return rows


def _add_rows(fleet: FleetMirror, rows: list[VolumeRow]) -> Iterator[None]:
    """Fill a listing, and yield after each step."""
    copies = {}
    for key, item in list(fleet.items(VOLUMES).items()):
        machine, volume = names_in(VOLUMES, key)
        if machine != STORAGE_ID:
            copies[volume, machine] = item
        if len(copies) % _KEYS_PER_ROW == 0:
            yield
    last, newest = {}, {}
    for operation in inventory.volume_operations(fleet.items):
        machine = operation.target if operation.phase is VolumePhase.DONE else operation.source or operation.target
        last.update({(volume, machine): operation for volume in operation.volumes})
        newest[operation.volume] = operation
    known = {volume for volume, _ in copies}
    absent = [
        one
        for one in newest.values()
        if one.volume not in known and one.phase is not VolumePhase.DONE
        if one.awaited or (one.kind == "import" and not one.phase.is_over)
    ]
    for pair in sorted(copies):
        rows.append(_row(fleet, *pair, VolumeCopy.load(copies[pair].value), last.get(pair)))
        yield
    for volume in sorted({name_in(REPLICATED, key) for key in fleet.items(REPLICATED)} - known):
        if is_replicated(fleet, volume):  # a shared one is on no machine
            busy = running_on(fleet, volume)
            state, text = _activity(busy[0]) if busy else "ready", "; ".join(map(volume_operations.summary, busy))
            rows.append(VolumeRow(volume, "", state, "", [], text))
    yield from _add_storage(fleet, rows)
    for one in absent:
        state = "missing" if one.phase.is_over else _activity(one)
        rows.append(VolumeRow(one.volume, one.target_name, state, "", [], volume_operations.summary(one)))
    copying = {volume: one for one in newest.values() if volume_operations.is_copying(one) for volume in one.copied}
    for row in rows:
        if (now := copying.get(row.volume)) is not None:
            done = min(now.done_bytes, now.total_bytes)
            row.copy = CopyProgress(done, now.total_bytes, now.rate, volume_operations.seconds_left(now))


def _activity(operation: VolumeOperation) -> str:
    return (
        "converting"
        if operation.conversion
        else {"move": "moving", "import": "importing"}.get(operation.kind, "restoring")
    )


def _add_storage(fleet: FleetMirror, rows: list[VolumeRow]) -> Iterator[None]:
    """Add the kind and room of replicated volumes, and the units on the machines that mount shared ones."""
    shared, machines = dict[str, VolumeRow](), set[str]()
    for row in rows if fleet.items(REPLICATED) else ():
        yield
        if (record := fleet.find(ReplicatedVolume, REPLICATED, row.volume)) is None or not record.is_active:
            continue
        usage = fleet.find(VolumeUsage, USAGE, record.name)
        row.kind, row.size, row.used = record.kind, record.size, usage.used if usage is not None else None
        if usage is not None and usage.refusal_of(record.size):
            row.size = usage.size
        if not row.machine and (clients := fleet.find(Clients, CLIENTS, record.name)) is not None:
            shared[row.volume] = row
            machines.update(one.machine for one in clients.entries if one.machine)
    units: set[str] = set()
    for machine in machines:
        units |= fleet.units_on(machine)
        yield
    for unit in sorted(units):
        yield
        if (spec := fleet.stored_units().spec(unit)) is not None:
            for volume in shared.keys() & spec.volumes:
                shared[volume].units.append(unit)


def _row(fleet: FleetMirror, volume: str, machine: str, copy: VolumeCopy, last: VolumeOperation | None) -> VolumeRow:
    state, target, text = "ready", copy.target, ""
    if last is not None and not last.phase.is_over:
        state, text = _activity(last), volume_operations.summary(last)
        target = last.target_name if last.target != machine else ""
    elif copy.target:
        state, text = "moving", f"a client began a move to {target}; 'argosy volume cancel {volume}' ends it"
    elif _has_disappeared(fleet, volume, machine):
        failure = (
            f"{volume_operations.summary(last)}; " if last is not None and last.phase is VolumePhase.FAILED else ""
        )
        state, text = "missing", f"{failure}it has disappeared from {copy.machine}: {presence.remedy(volume)}"
    elif last is not None and last.phase is VolumePhase.FAILED:
        text = volume_operations.summary(last)
    elif former := old_copies.origin(copy):
        state, text = "old", f"an old copy of {former.volume}; no unit uses it"
    units = [unit for unit in copy.units if fleet.unit(unit) is not None]
    return VolumeRow(volume, copy.machine, state if fleet.is_alive(machine) else "lost", target, units, text)


def _has_disappeared(fleet: FleetMirror, volume: str, machine: str) -> bool:
    record = fleet.find(MachineRecord, MACHINES, machine)
    return record is not None and volume in presence.missing_in(record.problems)


class Forgotten(Struct):
    """The units that may start without the data."""

    volume: str
    machine: str
    units: list[str]


async def forget(call: Call, args: VolumeArguments) -> Forgotten:
    """Let units start elsewhere without the data that a machine has, or that a failed restore did not deliver.

    Nothing is deleted on the machine.
    """
    if is_replicated(call.fleet, args.volume):
        raise BadRequest(
            f"{args.volume} is replicated, so it is not tied to a machine; to delete it with its data, add --delete"
        )
    failed = [
        one for one in inventory.volume_operations(call.fleet.items) if one.volume == args.volume and is_awaited(one)
    ]
    keys = [key_of(VOLUME_OPERATIONS, one.id) for one in failed]
    guards = [commands.modified_at(key, call.fleet.items(VOLUME_OPERATIONS)[key].mod) for key in keys[-1:]]
    steps = [commands.put(keys[-1], replace(one, awaited=False).dump()) for one in failed[-1:]]
    if failed and not any(volume == args.volume for volume, _ in all_copies(call.fleet)):
        admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(args.volume,)))
        await commit_change(call, args.volume, guards, steps)
        return Forgotten(args.volume, failed[-1].target_name, [])
    if args.volume.startswith("/") and not any(volume == args.volume for volume, _ in all_copies(call.fleet)):
        return await _forget_path(call, host_paths.normalized(args.volume), args.machine)
    machine, copy = find_copy(call.fleet, args.volume, args.machine)
    refuse_busy([one for one in running_on(call.fleet, args.volume) if call.fleet.is_alive(one.target)])
    if (former := old_copies.former_name(copy)) and key_of(MACHINES, machine) in call.fleet.items(MACHINES):
        how = f"wait until it is back and has renamed it, or 'argosy machine remove {copy.machine}' first"
        raise Failed(f"{copy.machine} still has this data under the name {former}, where a unit would find it; {how}")
    using = units_using(call.fleet, machine, copy) if call.fleet.is_alive(machine) else []
    if using and not _has_disappeared(call.fleet, args.volume, machine):
        raise BadRequest(f"{', '.join(using)} uses it on {copy.machine}: 'argosy unit unload {using[0]}' first")
    if not call.fleet.is_alive(machine) and _is_movable(call.fleet, args.volume, copy):  # its unit may return there
        name, old = old_copies.of(args.volume, copy, call.wall())
        steps.append(commands.put(key_of(VOLUMES, machine, name), old.dump()))
    await commit_change(call, args.volume, guards, [*steps, commands.delete(key_of(VOLUMES, machine, args.volume))])
    return Forgotten(args.volume, copy.machine, list(copy.units))


async def _forget_path(call: Call, path: str, wanted: str) -> Forgotten:
    """Let a missing host path start empty, on the named machine or on the one that reports it."""
    fleet = call.fleet
    machines = [
        machine for machine, record in fleet.machines().items() if path in missing_paths.named_in(record.problems)
    ]
    if wanted:
        machines = [fleet.find_machine(wanted)]
    if len(machines) > 1:
        raise BadRequest(
            f"{path} is missing on {', '.join(sorted(map(fleet.machine_name, machines)))}: name one machine"
        )
    for machine in filter(fleet.is_alive, machines):
        if await call.on(machine, volume_verbs.FORGET_PATH_HERE(path), STEP_S):
            return Forgotten(path, fleet.machine_name(machine), [])
    raise Missing(f"no machine has a volume {path}, or misses such a host path; 'argosy volume list' shows all volumes")


async def forget_path_here(call: Call, args: VolumeArguments) -> bool:
    """Let a host path of this machine start empty, and return whether it was missing."""
    paths = call.host.ports.paths
    return paths is not None and bool(await call.actor.outcome(partial(paths.forget, args.volume)))


def _is_movable(fleet: FleetMirror, volume: str, copy: VolumeCopy) -> bool:
    specs = (fleet.stored_units().spec(unit) for unit in copy.units if fleet.unit(unit) is not None)
    return any(spec is not None and volume in spec.movable_volumes for spec in specs)


async def commit_change(call: Call, volume: str, guards: list[Compare], steps: list[Operation]) -> None:
    """Commit a transaction about a volume; raises :class:`Failed` if a guard does not hold."""
    if not await call.transaction(guards, steps):
        raise Failed(f"volume {volume} is being changed right now; try again")


async def show_path(call: Call, args: VolumeArguments) -> Any:
    """The directory of a volume on its machine; a replicated one has none."""
    if is_replicated(call.fleet, args.volume):
        return ""
    machine, _ = find_copy(call.fleet, args.volume, args.machine)
    return await call.on(machine, volume_verbs.PATH_HERE(args.volume), STEP_S)


async def with_volumes(call: Call, work: Callable[[Volumes], T]) -> T:
    """Run blocking work on this machine's volumes, outside the actor's thread."""
    volumes = call.host.ports.volumes
    if volumes is None:
        raise Failed("this host runs only the store: it has no volumes")
    done: T = await call.actor.outcome(lambda done: volumes.call(lambda: work(volumes), done))
    return done


async def path_here(call: Call, args: VolumeArguments) -> str:
    """The directory of a volume."""
    return await with_volumes(call, lambda volumes: volumes.path(args.volume))


keep_old_names(globals())
