"""Commands about volumes: the machine that has each one, and copies that a client drives.

``volume.move`` stops the units that use a volume, ``volume.begin`` opens it on both machines, each ``volume.copy``
copies one piece, and ``volume.finish`` makes the other machine its home.  Clients of version 0.2.0 move volumes that
way; the commands in ``volume_operations.py`` leave all of it to the cluster.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from fleet.records import VOLUME_OPERATIONS, VOLUMES, VolumeCopy, VolumeOperation, VolumePhase, key_of, names_in
from fleet.volumes import operations as volume_operations
from fleet.volumes.usage import is_awaited
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports import Volumes

from ...leader import inventory
from ..arguments import Arguments
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..verbs import volume as volume_verbs
from ..verbs.volume import (
    BeginArguments,
    CopyArguments,
    FinishArguments,
    MoveArguments,
    ReceiveArguments,
    SendArguments,
    SessionArguments,
    VolumeArguments,
    WriteArguments,
)

T = TypeVar("T")
#: Seconds for one step of a copy on one machine.
STEP_S = 120.0


def all_copies(fleet: FleetMirror) -> dict[tuple[str, str], VolumeCopy]:
    """All volumes, by volume and machine."""
    found = {}
    for key, item in fleet.items(VOLUMES).items():
        machine, volume = names_in(VOLUMES, key)
        found[volume, machine] = VolumeCopy.load(item.value)
    return found


def find_copy(fleet: FleetMirror, volume: str, wanted: str) -> tuple[str, VolumeCopy]:
    """The machine that has a volume, by its id, and what is known of it there; ``wanted``: its id or name."""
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


def _using(fleet: FleetMirror, machine: str, copy: VolumeCopy) -> list[str]:
    """The units that use a volume on a machine."""
    return [unit for unit in copy.units if machine in fleet.places_of(unit) or machine in fleet.states_of(unit)]


def running_on(fleet: FleetMirror, volume: str) -> list[VolumeOperation]:
    """The operations on a volume that are not over."""
    return [one for one in inventory.volume_operations(fleet.items) if volume in one.volumes and not one.phase.is_over]


def refuse_busy(operations: list[VolumeOperation]) -> None:
    """Raises :class:`Failed` if there is an operation."""
    for operation in operations:
        volume = operation.volume
        how = f"'argosy volume cancel {volume}' ends it" if volume_operations.may_cancel(operation) else "wait for it"
        raise Failed(f"volume {volume} is busy ({volume_operations.summary(operation)}); {how}")


class VolumeRow(Struct):
    """A volume on a machine.

    ``state``: ready, lost, moving, restoring or missing; ``moving_to``: the name of its next machine;
    ``operation``: a move or restore that is under way, or the last one if that has failed.
    """

    volume: str
    machine: str
    state: str
    moving_to: str
    units: list[str]
    operation: str = ""


def list_volumes(call: Call, _: Arguments) -> list[VolumeRow]:
    """All volumes, with the units that exist, and those that are being restored without a machine that has them."""
    fleet, copies, last, newest = call.fleet, all_copies(call.fleet), {}, {}
    for operation in inventory.volume_operations(fleet.items):
        machine = operation.target if operation.phase is VolumePhase.DONE else operation.source or operation.target
        last.update({(volume, machine): operation for volume in operation.volumes})
        newest[operation.volume] = operation
    known = {volume for volume, _ in copies}
    absent = [
        one for one in newest.values() if one.volume not in known and one.awaited and one.phase is not VolumePhase.DONE
    ]
    rows = [_row(fleet, *key, copy, last.get(key)) for key, copy in sorted(copies.items())]
    for one in absent:
        state = "missing" if one.phase.is_over else "restoring"
        rows.append(VolumeRow(one.volume, one.target_name, state, "", [], volume_operations.summary(one)))
    return rows


def _row(fleet: FleetMirror, volume: str, machine: str, copy: VolumeCopy, last: VolumeOperation | None) -> VolumeRow:
    state, target, text = "ready", copy.target, ""
    if last is not None and not last.phase.is_over:
        state, text = "moving" if last.kind == "move" else "restoring", volume_operations.summary(last)
        target = last.target_name if last.target != machine else ""
    elif copy.target:
        state, text = "moving", f"a client began a move to {target}; 'argosy volume cancel {volume}' ends it"
    elif last is not None and last.phase is VolumePhase.FAILED:
        text = volume_operations.summary(last)
    units = [unit for unit in copy.units if fleet.unit(unit) is not None]
    return VolumeRow(volume, copy.machine, state if fleet.is_alive(machine) else "lost", target, units, text)


class Forgotten(Struct):
    """The units that may start without the data."""

    volume: str
    machine: str
    units: list[str]


async def forget(call: Call, args: VolumeArguments) -> Forgotten:
    """Let units start elsewhere without the data that a machine has, or that a restore has failed to bring.

    Nothing is deleted on the machine.
    """
    failed = [
        one for one in inventory.volume_operations(call.fleet.items) if one.volume == args.volume and is_awaited(one)
    ]
    keys = [key_of(VOLUME_OPERATIONS, one.id) for one in failed]
    guards = [[key, "mod", "=", call.fleet.items(VOLUME_OPERATIONS)[key].mod] for key in keys[-1:]]
    steps = [["put", keys[-1], replace(one, awaited=False).dump()] for one in failed[-1:]]
    if failed and not any(volume == args.volume for volume, _ in all_copies(call.fleet)):
        refuse_busy(running_on(call.fleet, args.volume))
        await _change(call, args.volume, guards, steps)
        return Forgotten(args.volume, failed[-1].target_name, [])
    machine, copy = find_copy(call.fleet, args.volume, args.machine)
    refuse_busy([one for one in running_on(call.fleet, args.volume) if call.fleet.is_alive(one.target)])
    using = _using(call.fleet, machine, copy) if call.fleet.is_alive(machine) else []
    if using:
        raise BadRequest(f"{', '.join(using)} uses it on {copy.machine}: 'argosy unit unload {using[0]}' first")
    await _change(call, args.volume, guards, [*steps, ["delete", key_of(VOLUMES, machine, args.volume)]])
    return Forgotten(args.volume, copy.machine, list(copy.units))


async def _change(call: Call, volume: str, guards: list[list[Any]], steps: list[list[Any]]) -> None:
    if not await call.transaction(guards, steps):
        raise Failed(f"volume {volume} is being changed right now; try again")


# -- copies that a client drives -----------------------------------------------------------------------


class MoveBegun(Struct):
    """A move by the ids of its machines, and the units that used the volume."""

    volume: str
    source: str
    target: str
    units: list[str]


async def move(call: Call, args: MoveArguments) -> MoveBegun:
    """Stop the units that use a volume, so that it can be copied; a move to its own machine ends an earlier one."""
    fleet, volume = call.fleet, args.volume
    source, copy = find_copy(fleet, volume, args.source)
    target = fleet.find_machine(args.machine)
    refuse_busy(running_on(fleet, volume))
    for machine in (source, target):
        if not fleet.is_alive(machine):
            raise Failed(f"{fleet.machine_name(machine)} is lost: a volume is moved between machines that are there")
    if target != source and (volume, target) in all_copies(fleet):
        raise BadRequest(f"{fleet.machine_name(target)} has a volume {volume} of its own; 'volume forget' it first")
    key, units = key_of(VOLUMES, source, volume), _using(fleet, source, copy)
    changed = replace(copy, target="" if target == source else fleet.machine_name(target))
    guard = [key, "mod", "=", fleet.items(VOLUMES)[key].mod]
    await _change(call, volume, [guard], [["put", key, changed.dump()]])
    await fleet.until(
        lambda: True if target == source or not _using(fleet, source, copy) else None,
        args.within,
        lambda: f"still using it: {', '.join(_using(fleet, source, copy))}; the same command goes on",
    )
    return MoveBegun(volume, source, target, units)


async def begin(call: Call, args: BeginArguments) -> dict[str, int | str]:
    """Open a volume on both machines: the session of the copy, empty if they share the directory, and its bytes."""
    fleet, volume = call.fleet, args.volume
    source, copy = find_copy(fleet, volume, args.source)
    target = fleet.find_machine(args.target)
    refuse_busy(running_on(fleet, volume))
    if copy.target != fleet.machine_name(target) or _using(fleet, source, copy):
        raise BadRequest(f"volume {volume} is not ready to be copied: 'argosy volume move' begins")
    session = call.host.ports.rng.token()
    sent = await call.on(source, volume_verbs.SEND_HERE(volume, session), STEP_S)
    receive = ReceiveArguments(volume, session, sent["identity"])
    is_other = await call.on(target, volume_verbs.RECEIVE_HERE.of(receive), STEP_S)
    return {"session": session if is_other else "", "bytes": sent["bytes"]}


async def copy_piece(call: Call, args: CopyArguments) -> int:
    """Copy the next piece of a volume: its bytes, 0 at the end."""
    piece = await call.on(args.source, volume_verbs.READ_HERE(args.session), STEP_S)
    if piece:
        await call.on(args.target, volume_verbs.WRITE_HERE(args.session, piece), STEP_S)
    return len(piece)


async def finish(call: Call, args: FinishArguments) -> Any:
    """Make the new machine the home of the volume, and delete the data on the old one."""
    fleet, volume = call.fleet, args.volume
    source, copy = find_copy(fleet, volume, args.source)
    target = fleet.find_machine(args.target)
    refuse_busy(running_on(fleet, volume))
    if copy.target != fleet.machine_name(target):
        raise BadRequest(f"volume {volume} is not being moved to {fleet.machine_name(target)}")
    old, new = key_of(VOLUMES, source, volume), key_of(VOLUMES, target, volume)
    guards = [[old, "mod", "=", fleet.items(VOLUMES)[old].mod], [new, "version", "=", 0]]
    if args.session:
        await call.on(target, volume_verbs.FINISH_HERE(args.session), STEP_S)
    record = VolumeCopy(copy.target, copy.units)
    if not await call.transaction(guards, [["delete", old], ["put", new, record.dump()]]):
        raise Failed(f"volume {volume} was changed meanwhile; it is still on {copy.machine}")
    return await call.on(source, volume_verbs.DELETE_HERE(volume), STEP_S) if args.session else True


async def show_path(call: Call, args: VolumeArguments) -> Any:
    """The directory of a volume on its machine."""
    machine, _ = find_copy(call.fleet, args.volume, args.machine)
    return await call.on(machine, volume_verbs.PATH_HERE(args.volume), STEP_S)


# -- on the machines -----------------------------------------------------------------------------------


async def _work(call: Call, work: Callable[[Volumes], T]) -> T:
    """Do something with this machine's volumes, off the actor's thread."""
    volumes = call.host.ports.volumes
    if volumes is None:
        raise Failed("this host keeps keys only: it has no volumes")
    done: T = await call.actor.outcome(lambda done: volumes.call(lambda: work(volumes), done))
    return done


async def path_here(call: Call, args: VolumeArguments) -> str:
    """The directory of a volume."""
    return await _work(call, lambda volumes: volumes.path(args.volume))


async def send_here(call: Call, args: SendArguments) -> dict[str, int | str]:
    """Begin to read a volume: its bytes, and the identity of its directory."""
    size, identity = await _work(call, lambda volumes: volumes.send(args.volume, args.session))
    return {"bytes": size, "identity": identity}


async def read_here(call: Call, args: SessionArguments) -> bytes:
    """The next piece; empty at the end."""
    return await _work(call, lambda volumes: volumes.read(args.session))


async def receive_here(call: Call, args: ReceiveArguments) -> bool:
    """Begin to write a volume; False if both machines share its directory."""
    return await _work(call, lambda volumes: volumes.receive(args.volume, args.session, args.source))


async def write_here(call: Call, args: WriteArguments) -> None:
    """Write the next piece."""
    await _work(call, lambda volumes: volumes.write(args.session, args.piece))


async def finish_here(call: Call, args: SessionArguments) -> None:
    """Put a volume that is complete in its place."""
    await _work(call, lambda volumes: volumes.finish(args.session))


async def delete_here(call: Call, args: VolumeArguments) -> None:
    """Delete the data of a volume."""
    await _work(call, lambda volumes: volumes.delete(args.volume))
