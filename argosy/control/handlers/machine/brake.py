"""The command that releases the brake."""

from __future__ import annotations

from actors.operator.verbs.cluster import ReleaseBrakeArguments, ReleasedBrake
from argosy_core.rules.records import MACHINES
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.site_brake import BRAKE_RELEASE, BrakeRelease
from argosy_core.store import commands
from kernel.errors import Failed

from ...call import Call
from ...fleet_view import view_of
from ...state.brake import lost_machines, shortage_without


async def release(call: Call, args: ReleaseBrakeArguments) -> ReleasedBrake:
    """Let the units of the machines that are lost now fail over."""
    fleet = call.fleet
    await call.read(lambda store: None)  # Without a quorum, the mirrors would not show the losses.
    async with view_of(call) as view:
        lost = lost_machines(fleet)
        known = len(fleet.items(MACHINES))
        if not placement.brake(len(lost), known):
            raise Failed(
                f"the brake is not engaged: {len(lost)} of {known} machines are lost; "
                "'argosy unit why UNIT' says why a unit waits"
            )
        shortage = shortage_without(fleet, lost, view.state)
    if shortage and not args.force:
        raise Failed(
            f"a failover could overload the remaining machines: {shortage}; "
            "stop the applications that can wait, add a machine, or use --force"
        )
    await call.change(commands.put(BRAKE_RELEASE, BrakeRelease(tuple(sorted(lost))).dump()))
    return ReleasedBrake(sorted(map(fleet.machine_name, lost)))
