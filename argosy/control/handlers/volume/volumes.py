"""Commands that list volumes, show their paths and forget them."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from msgspec.structs import replace

from actors.leader.scheduling import inventory
from actors.operator.arguments import Arguments
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.volume import LEFT, CopyProgress, Forgotten, VolumeArguments, VolumeRow
from actors.pace import Pace
from argosy_core.rules import claims, conflicts
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import (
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
from argosy_core.rules.storage.volumes import CLIENTS, REPLICATED, USAGE, Clients, ReplicatedVolume, VolumeUsage
from argosy_core.rules.volumes import emptying, host_paths, missing_paths, old_copies, presence
from argosy_core.rules.volumes import operations as volume_operations
from argosy_core.rules.volumes.usage import is_awaited
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...fleet_mirror import FleetMirror
from ...state.volumes import all_copies, find_copy, is_replicated, left_copies, running_on, units_using, with_volumes

#: Seconds for one step of a copy on one machine.
STEP_S = 120.0


#: Reading so many keys costs as much as making one row.
_KEYS_PER_ROW = 10


def refuse_busy(operations: list[VolumeOperation]) -> None:
    """Raise :class:`Failed` if one of these operations prevents the maintenance of its volumes."""
    for operation in operations:
        conflicts.decide([claims.of_volume(operation)], Request(Kind.VOLUME_MAINTENANCE, volumes=operation.volumes))


def list_volumes(call: Call, _: Arguments) -> list[VolumeRow]:
    """Return all volumes with their units, including those that no machine has yet because they are being filled."""
    rows: list[VolumeRow] = []
    for _step in _add_rows(call.fleet, rows):
        pass
    return rows


async def list_volumes_in_turns(call: Call, _: Arguments) -> list[VolumeRow]:
    """As :func:`list_volumes`, but the host does other work in between, and marks what may be out of date."""
    rows = list[VolumeRow]()
    pace = Pace(call.actor)
    for _step in _add_rows(call.fleet, rows):
        await pace.rows()
    if age := call.fleet.last_seen_s:
        here = call.fleet.machine_name(call.host.machine)
        for row in rows:
            row.last_seen_s = age
            if call.fleet.is_outdated and row.state == "ready" and (row.machine != here or row.kind != "local"):
                row.state = "unknown"
    return rows


def _add_rows(fleet: FleetMirror, rows: list[VolumeRow]) -> Iterator[None]:
    """Fill a listing, and yield after each step so that the caller can pause."""
    copies = {}
    for key, item in list(fleet.items(VOLUMES).items()):
        machine, volume = names_in(VOLUMES, key)
        if machine != STORAGE_ID:
            copies[volume, machine] = item
        if len(copies) % _KEYS_PER_ROW == 0:
            yield
    last_by_copy = {}
    last_by_volume = {}
    for operation in inventory.volume_operations(fleet.items):
        machine = operation.target if operation.phase is VolumePhase.DONE else operation.source or operation.target
        last_by_copy.update({(volume, machine): operation for volume in operation.volumes})
        last_by_volume[operation.volume] = operation
    on_machines = {volume for volume, _ in copies}

    for volume, machine in sorted(copies):
        copy = VolumeCopy.load(copies[volume, machine].value)
        rows.append(_row(fleet, volume, machine, copy, last_by_copy.get((volume, machine))))
        yield
    for volume in sorted({name_in(REPLICATED, key) for key in fleet.items(REPLICATED)} - on_machines):
        if is_replicated(fleet, volume):  # A shared volume is on no machine.
            running = running_on(fleet, volume)
            state = _activity(running[0]) if running else "ready"
            summary = "; ".join(map(volume_operations.summary, running))
            rows.append(VolumeRow(volume, machine="", state=state, moving_to="", units=[], operation=summary))
    yield from _add_storage(fleet, rows)
    for volume, operation in last_by_volume.items():
        if volume not in on_machines and _has_yet_to_deliver(operation):
            state = "missing" if operation.phase.is_over else _activity(operation)
            summary = volume_operations.summary(operation)
            rows.append(VolumeRow(volume, operation.target_name, state, moving_to="", units=[], operation=summary))
    _add_progress(rows, list(last_by_volume.values()))
    for restore in left_copies(fleet):
        details = f"its data from before the restore on {restore.target_name}; no unit uses it"
        rows.append(VolumeRow(restore.volume, restore.source_name, LEFT, moving_to="", units=[], operation=details))


def _has_yet_to_deliver(operation: VolumeOperation) -> bool:
    """Return whether units must wait for the volume that an operation creates, or has failed to create."""
    if operation.phase is VolumePhase.DONE:
        return False
    return operation.awaited or (operation.kind == "import" and not operation.phase.is_over)


def _add_progress(rows: list[VolumeRow], operations: list[VolumeOperation]) -> None:
    """Add the progress of the copy to the rows of the volumes that are being copied."""
    copying = {
        volume: operation
        for operation in filter(volume_operations.is_copying, operations)
        for volume in operation.copied
    }
    for row in rows:
        operation = copying.get(row.volume)
        if operation is not None:
            done_bytes = min(operation.done_bytes, operation.total_bytes)
            seconds_left = volume_operations.seconds_left(operation)
            row.copy = CopyProgress(done_bytes, operation.total_bytes, operation.rate, seconds_left)


def _activity(operation: VolumeOperation) -> str:
    """Return the state that a listing shows for a volume during an operation."""
    if operation.conversion:
        return "converting"
    return {"move": "moving", "import": "importing"}.get(operation.kind, "restoring")


def _add_storage(fleet: FleetMirror, rows: list[VolumeRow]) -> Iterator[None]:
    """Add the kind and room of replicated volumes, and the units on the machines that mount shared ones."""
    shared = dict[str, VolumeRow]()
    machines = set[str]()
    if not fleet.items(REPLICATED):
        return
    for row in rows:
        yield
        record = fleet.find(ReplicatedVolume, REPLICATED, row.volume)
        if record is None or not record.is_active:
            continue
        usage = fleet.find(VolumeUsage, USAGE, record.name)
        row.kind = record.kind
        row.size = record.size
        row.used = usage.used if usage is not None else None
        if usage is not None and usage.refusal_of(record.size):
            row.size = usage.size
        if not row.machine and (clients := fleet.find(Clients, CLIENTS, record.name)) is not None:
            shared[row.volume] = row
            machines.update(client.machine for client in clients.entries if client.machine)
    units: set[str] = set()
    for machine in machines:
        units |= fleet.units_on(machine)
        yield
    for unit in sorted(units):
        yield
        spec = fleet.stored_units().spec(unit)
        if spec is not None:
            for volume in shared.keys() & spec.volumes:
                shared[volume].units.append(unit)


def _row(fleet: FleetMirror, volume: str, machine: str, copy: VolumeCopy, last: VolumeOperation | None) -> VolumeRow:
    """Describe a volume on a machine. ``last`` is the latest operation on it there."""
    state = "ready"
    target = copy.target
    details = ""
    if last is not None and not last.phase.is_over:
        state = _activity(last)
        details = volume_operations.summary(last)
        target = last.target_name if last.target != machine else ""
    elif copy.emptied:
        state = "missing"
        target = ""
        is_cause = last is not None and last.empties and last.phase is VolumePhase.FAILED
        details = volume_operations.summary(last) if last and is_cause else emptying.about_incomplete(copy.emptied)
    elif copy.target:
        state = "moving"
        details = f"a client began a move to {target}; 'argosy volume cancel {volume}' ends it"
    elif _has_disappeared(fleet, volume, machine):
        failure = (
            f"{volume_operations.summary(last)}; " if last is not None and last.phase is VolumePhase.FAILED else ""
        )
        state = "missing"
        details = f"{failure}it has disappeared from {copy.machine}: {presence.remedy(volume)}"
    elif last is not None and last.phase is VolumePhase.FAILED:
        details = volume_operations.summary(last)
    elif former := old_copies.origin(copy):
        state = "old"
        details = f"an old copy of {former.volume}; no unit uses it"
    units = [unit for unit in copy.units if fleet.unit(unit) is not None]
    return VolumeRow(volume, copy.machine, state if fleet.is_alive(machine) else "lost", target, units, details)


def _has_disappeared(fleet: FleetMirror, volume: str, machine: str) -> bool:
    """Return whether a machine reports that a volume's directory is gone."""
    record = fleet.find(MachineRecord, MACHINES, machine)
    return record is not None and volume in presence.missing_in(record.problems)


async def forget(call: Call, args: VolumeArguments) -> Forgotten:
    """Let units start elsewhere without the data that a machine has, or that a failed restore did not deliver.

    For a volume this is one transaction in the store. Nothing is deleted on the machine.
    """
    fleet = call.fleet
    volume = args.volume
    for restore in left_copies(fleet) if args.machine else ():
        if restore.volume == volume and args.machine in (restore.source, restore.source_name):
            return await _forget_left_copy(call, restore)
    if is_replicated(fleet, volume):
        raise BadRequest(
            f"{volume} is replicated, so it is not tied to a machine; to delete it with its data, add --delete"
        )
    has_home = any(name == volume for name, _ in all_copies(fleet))
    guards = []
    writes = []
    awaited = _awaited_restore(fleet, volume)
    if awaited is not None:
        key = key_of(VOLUME_OPERATIONS, awaited.id)
        guards.append(commands.modified_at(key, fleet.items(VOLUME_OPERATIONS)[key].mod))
        writes.append(commands.put(key, replace(awaited, awaited=False).dump()))
        if not has_home:
            admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
            await commit_change(call, volume, guards, writes)
            return Forgotten(volume, awaited.target_name, [])
    if volume.startswith("/") and not has_home:
        return await _forget_path(call, host_paths.normalized(volume), args.machine)

    machine, copy = find_copy(fleet, volume, args.machine)
    _require_unused(fleet, volume, machine, copy)
    if not fleet.is_alive(machine) and _is_movable(fleet, volume, copy):
        # Its unit may return to that machine, and must not find the stale data there.
        old_name, old_copy = old_copies.of(volume, copy, call.wall())
        writes.append(commands.put(key_of(VOLUMES, machine, old_name), old_copy.dump()))
    writes.append(commands.delete(key_of(VOLUMES, machine, volume)))
    await commit_change(call, volume, guards, writes)
    return Forgotten(volume, copy.machine, list(copy.units))


async def _forget_left_copy(call: Call, restore: VolumeOperation) -> Forgotten:
    """Stop listing the data that a restore has left on its source."""
    key = key_of(VOLUME_OPERATIONS, restore.id)
    guard = commands.modified_at(key, call.fleet.items(VOLUME_OPERATIONS)[key].mod)
    write = commands.put(key, replace(restore, is_source_forgotten=True).dump())
    await commit_change(call, restore.volume, [guard], [write])
    await call.actor.events_taken()
    return Forgotten(restore.volume, restore.source_name, [])


def _awaited_restore(fleet: FleetMirror, volume: str) -> VolumeOperation | None:
    """Return the latest operation that keeps units from creating a volume, if there is one."""
    for operation in reversed(inventory.volume_operations(fleet.items)):
        if operation.volume == volume and is_awaited(operation):
            return operation
    return None


def _require_unused(fleet: FleetMirror, volume: str, machine: str, copy: VolumeCopy) -> None:
    """Raise an error if an operation or a unit uses a machine's copy of a volume, or a unit could find it later."""
    refuse_busy([operation for operation in running_on(fleet, volume) if fleet.is_alive(operation.target)])
    former = old_copies.former_name(copy)
    if former and key_of(MACHINES, machine) in fleet.items(MACHINES):
        advice = f"wait until it is back and has renamed it, or 'argosy machine remove {copy.machine}' first"
        raise Failed(
            f"{copy.machine} still has this data under the name {former}, where a unit would find it; {advice}"
        )
    users = units_using(fleet, machine, copy) if fleet.is_alive(machine) else []
    if users and not _has_disappeared(fleet, volume, machine):
        raise BadRequest(f"{', '.join(users)} uses it on {copy.machine}: 'argosy unit unload {users[0]}' first")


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
    """Return whether one of a volume's units names it in ``MovableVolumes=``."""
    specs = (fleet.stored_units().spec(unit) for unit in copy.units if fleet.unit(unit) is not None)
    return any(spec is not None and volume in spec.movable_volumes for spec in specs)


async def commit_change(call: Call, volume: str, guards: list[Compare], steps: list[Operation]) -> None:
    """Commit a transaction about a volume; raises :class:`Failed` if a guard does not hold."""
    if not await call.transaction(guards, steps):
        raise Failed(f"volume {volume} is being changed right now; try again")


async def show_path(call: Call, args: VolumeArguments) -> Any:
    """Return the directory of a volume on its machine, or an empty string for a replicated volume."""
    if is_replicated(call.fleet, args.volume):
        return ""
    machine, _ = find_copy(call.fleet, args.volume, args.machine)
    return await call.on(machine, volume_verbs.PATH_HERE(args.volume), STEP_S)


async def path_here(call: Call, args: VolumeArguments) -> str:
    """Return the directory of a volume on this machine."""
    return await with_volumes(call, lambda volumes: volumes.path(args.volume))


async def delete_local(call: Call, volume: str, machine: str) -> None:
    """Delete the data and the record of a local volume that no unit uses."""
    fleet = call.fleet
    key = key_of(VOLUMES, machine, volume)
    copy = find_copy(fleet, volume, machine)[1]
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    if using := [unit for unit in copy.units if fleet.unit(unit) is not None]:
        remedy = f"; remove that with 'argosy unit destroy {using[0]}'" if using[0].startswith("backup-") else ""
        raise Failed(f"volume {volume} was not deleted, because {using[0]} uses it{remedy}")
    if not fleet.is_alive(machine):
        raise Failed(f"volume {volume} was not deleted, because {copy.machine} is lost; repeat this when it is back")
    await call.on(machine, volume_verbs.DELETE_HERE(volume), STEP_S)
    await commit_change(call, volume, [], [commands.delete(key)])


async def delete_here(call: Call, args: VolumeArguments) -> None:
    """Delete the data of a volume."""
    await with_volumes(call, lambda volumes: volumes.delete(args.volume))
