"""Measures the local volumes of a retiring machine, and the room that the other machines have for them."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from actors.operator.verbs.retirement import MEASURE_HERE, MeasureArguments
from actors.replica.window import scan
from argosy_core.rules.records import MACHINES, VOLUMES, key_of, name_in, names_in
from argosy_core.rules.retirement.evacuation import DiskRoom
from argosy_core.rules.retirement.records import Plan
from kernel.ports.protocols import VolumeError, Volumes

from ...call import Call
from ...state.volumes import is_replicated, with_volumes

#: Seconds for which a plan waits for the sizes.
_MEASURE_S = 15.0
#: The uses of the disks that may hold a local volume.
_USES = frozenset({"volumes", "engine", "root"})


async def measure(call: Call, plan: Plan) -> DiskRoom:
    """Return the sizes and the free space that are known, and warn in the plan if that leaves a volume unchecked."""
    fleet = call.fleet
    names = (names_in(VOLUMES, key)[1] for key in scan(fleet.items(VOLUMES), key_of(VOLUMES, plan.machine, "")))
    volumes = [volume for volume in names if not is_replicated(fleet, volume)]
    room = DiskRoom()
    if not volumes:
        return room
    [answer] = await call.on_all([(plan.machine, MEASURE_HERE(volumes))], _MEASURE_S)
    with suppress(msgspec.ValidationError):  # It is an error, such as a timeout.
        room.sizes = msgspec.convert(answer, dict[str, int])
    for key in fleet.items(MACHINES):
        machine = name_in(MACHINES, key)
        figures = fleet.figures.machine(machine)
        if figures is not None and (disks := [disk for disk in figures.disks if not _USES.isdisjoint(disk.uses)]):
            room.free[machine] = max(disk.free_bytes for disk in disks)
    if isinstance(answer, BaseException) or not room.free:
        plan.warnings.append("the room for the volumes is not known yet; each move checks it before it stops a service")
    return room


async def measure_here(call: Call, args: MeasureArguments) -> dict[str, int]:
    """Return the size in bytes of each of these volumes that this machine has."""

    def work(volumes: Volumes) -> dict[str, int]:
        sizes = {}
        for volume in args.volumes:
            with suppress(VolumeError):
                sizes[volume], _ = volumes.measure(volume)
        return sizes

    return await with_volumes(call, work)
