"""The command that releases the brake, and what other commands can tell about it."""

from __future__ import annotations

from brain import commands
from fleet.records import MACHINES, name_in
from fleet.scheduling import placement, site_brake
from fleet.scheduling.placement import Placements
from fleet.scheduling.site_brake import BRAKE_RELEASE, BrakeRelease
from fleet.version import RELEASES_BRAKE
from kernel.errors import Failed

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...locations import Locations
from ...verbs.cluster import ReleaseBrakeArguments, ReleasedBrake


async def release(call: Call, args: ReleaseBrakeArguments) -> ReleasedBrake:
    """Let the units of the machines that are lost now fail over."""
    fleet = call.fleet
    fleet.require(RELEASES_BRAKE)
    await call.read(lambda store: None)  # Without a quorum, the mirrors would not show the losses.
    async with view_of(call) as view:
        lost = _lost(fleet)
        known = len(fleet.items(MACHINES))
        if not placement.brake(len(lost), known):
            raise Failed(
                f"the brake is not engaged: {len(lost)} of {known} machines are lost; "
                "'argosy unit why UNIT' says why a unit waits"
            )
        shortage = _shortage(fleet, lost, view.state)
    if shortage and not args.force:
        raise Failed(
            f"a failover could overload the remaining machines: {shortage}; "
            "stop the applications that can wait, add a machine, or use --force"
        )
    await call.change(commands.put(BRAKE_RELEASE, BrakeRelease(tuple(sorted(lost))).dump()))
    return ReleasedBrake(sorted(map(fleet.machine_name, lost)))


def may_hold(fleet: FleetMirror, state: Placements) -> bool:
    """Return whether the brake holds, provided that the lost machines were lost at once."""
    lost = _lost(fleet)
    as_one = site_brake.largest_lost_domain(lost, fleet.index(Locations).domains())
    if as_one and _shortage(fleet, lost, state):
        as_one = frozenset()
    item = fleet.items(BRAKE_RELEASE).get(BRAKE_RELEASE)
    released = BrakeRelease.load(item.value).machines if item is not None else ()
    return site_brake.engages(lost.difference(released), as_one, alive=len(state.machines))


def _lost(fleet: FleetMirror) -> set[str]:
    machines = (name_in(MACHINES, key) for key in fleet.items(MACHINES))
    return {machine for machine in machines if not fleet.is_alive(machine)}


def _shortage(fleet: FleetMirror, lost: set[str], state: Placements) -> str:
    return site_brake.shortage((unit for machine in lost for unit in fleet.units_on(machine)), lost, state)
