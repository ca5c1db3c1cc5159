"""The handlers with which clients of 0.2.0 move a volume. Newer clients use ``volume_operations.py``.

1. ``volume.move`` marks the volume as moving, which stops its units.
2. ``volume.begin`` opens it on both machines.
3. Each ``volume.copy`` copies one piece.
4. ``volume.finish`` puts the copy in place, records the target as the volume's home, and deletes the original.

The client drives these steps, so nobody continues after a crash. Until the new home is recorded, the data is intact on
the source, and the units stay stopped until the move is repeated or canceled. After that, a crash can only leave the
unused original behind.

Either machine may run 0.2.0, so these commands keep the ``host.volume-*`` verbs of that version.
"""

from __future__ import annotations

from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from brain import commands
from fleet.conflicts import Kind, Request
from fleet.records import VOLUMES, VolumeCopy, key_of
from kernel.errors import BadRequest, Failed

from ..._changes.admission import admit
from ..._state.volumes import all_copies, find_copy, is_replicated, units_using, with_volumes
from ...call import Call
from ...verbs import volume as volume_verbs
from ...verbs.volume import (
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
from .volumes import STEP_S, commit_change


class MoveBegun(Struct):
    """A move by the ids of its machines, and the units that used the volume."""

    volume: str
    source: str
    target: str
    units: list[str]


async def move(call: Call, args: MoveArguments) -> MoveBegun:
    """Stop the units that use a volume, so that it can be copied; a move to its own machine ends an earlier one."""
    fleet = call.fleet
    volume = args.volume
    if is_replicated(fleet, volume):
        raise BadRequest(f"{volume} is replicated, and this client would move only a local volume; upgrade it")
    source, copy = find_copy(fleet, volume, args.source)
    target = fleet.find_machine(args.machine)
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    for machine in (source, target):
        if not fleet.is_alive(machine):
            raise Failed(f"{fleet.machine_name(machine)} is lost: a move needs both machines")
    if target != source and (volume, target) in all_copies(fleet):
        raise BadRequest(f"{fleet.machine_name(target)} has a volume {volume} of its own; 'volume forget' it first")
    key = key_of(VOLUMES, source, volume)
    units = units_using(fleet, source, copy)
    changed = replace(copy, target="" if target == source else fleet.machine_name(target))
    guard = commands.modified_at(key, fleet.items(VOLUMES)[key].mod)
    await commit_change(call, volume, [guard], [commands.put(key, changed.dump())])
    await fleet.until(
        lambda: True if target == source or not units_using(fleet, source, copy) else None,
        args.within,
        lambda: f"still using it: {', '.join(units_using(fleet, source, copy))}; repeat the command to continue",
    )
    return MoveBegun(volume, source, target, units)


async def begin(call: Call, args: BeginArguments) -> dict[str, int | str]:
    """Open a volume on both machines. Return its size and the session, which is empty if they share the directory."""
    fleet = call.fleet
    volume = args.volume
    source, copy = find_copy(fleet, volume, args.source)
    target = fleet.find_machine(args.target)
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    if copy.target != fleet.machine_name(target) or units_using(fleet, source, copy):
        raise BadRequest(f"volume {volume} is not ready to be copied; start with 'argosy volume move'")
    session = call.host.ports.rng.token()
    sent = await call.on(source, volume_verbs.SEND_HERE(volume, session), STEP_S)
    receive = ReceiveArguments(volume, session, sent["identity"])
    needs_copy = await call.on(target, volume_verbs.RECEIVE_HERE.of(receive), STEP_S)
    return {"session": session if needs_copy else "", "bytes": sent["bytes"]}


async def copy_piece(call: Call, args: CopyArguments) -> int:
    """Copy the next piece of a volume, and return its size, which is 0 at the end."""
    piece = await call.on(args.source, volume_verbs.READ_HERE(args.session), STEP_S)
    if piece:
        await call.on(args.target, volume_verbs.WRITE_HERE(args.session, piece), STEP_S)
    return len(piece)


async def finish(call: Call, args: FinishArguments) -> Any:
    """Make the new machine the home of the volume, and delete the data on the old one."""
    fleet = call.fleet
    volume = args.volume
    source, copy = find_copy(fleet, volume, args.source)
    target = fleet.find_machine(args.target)
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    if copy.target != fleet.machine_name(target):
        raise BadRequest(f"volume {volume} is not being moved to {fleet.machine_name(target)}")
    source_key = key_of(VOLUMES, source, volume)
    target_key = key_of(VOLUMES, target, volume)
    guards = [commands.modified_at(source_key, fleet.items(VOLUMES)[source_key].mod), commands.absent(target_key)]
    if args.session:
        await call.on(target, volume_verbs.FINISH_HERE(args.session), STEP_S)
    record = VolumeCopy(copy.target, copy.units)
    if not await call.transaction(guards, [commands.delete(source_key), commands.put(target_key, record.dump())]):
        raise Failed(f"volume {volume} was changed meanwhile; it is still on {copy.machine}")
    return await call.on(source, volume_verbs.DELETE_HERE(volume), STEP_S) if args.session else True


# -- on the machines -----------------------------------------------------------------------------------


async def send_here(call: Call, args: SendArguments) -> dict[str, int | str]:
    """Begin to read a volume, and return its size and the identity of its directory."""
    size, identity = await with_volumes(call, lambda volumes: volumes.send(args.volume, args.session))
    return {"bytes": size, "identity": identity}


async def read_here(call: Call, args: SessionArguments) -> bytes:
    """Return the next piece. An empty piece marks the end."""
    return await with_volumes(call, lambda volumes: volumes.read(args.session))


async def receive_here(call: Call, args: ReceiveArguments) -> bool:
    """Begin to write a volume. Return False instead if both machines share its directory."""
    return await with_volumes(call, lambda volumes: volumes.receive(args.volume, args.session, args.source))


async def write_here(call: Call, args: WriteArguments) -> None:
    """Write the next piece."""
    await with_volumes(call, lambda volumes: volumes.write(args.session, args.piece))


async def finish_here(call: Call, args: SessionArguments) -> None:
    """Move a completely received volume into place."""
    await with_volumes(call, lambda volumes: volumes.finish(args.session))


async def delete_here(call: Call, args: VolumeArguments) -> None:
    """Delete the data of a volume."""
    await with_volumes(call, lambda volumes: volumes.delete(args.volume))
