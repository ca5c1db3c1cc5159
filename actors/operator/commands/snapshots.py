"""The scheduler's view of the fleet, for commands that explain or preview its decisions."""

from __future__ import annotations

from fleet.scheduling.placement import Placements

from ...leader.inventory import placements
from ..call import Call
from ..pace import Pace


async def take_snapshot(call: Call) -> Placements:
    """Like :meth:`FleetMirror.placements`, but the files of the units are parsed in short turns."""
    fleet, pace = call.fleet, Pace(call.actor)
    parsed = {}
    for unit in list(fleet.stored_units()):
        stored = fleet.stored_units()
        if unit in stored:
            parsed[unit] = stored[unit].record.hash, stored.spec(unit)
            await pace.spend(stored.size(unit))
    stored = fleet.stored_units()
    specs = {
        unit: known[1] if (known := parsed.get(unit)) and known[0] == stored[unit].record.hash else stored.spec(unit)
        for unit in stored
    }
    return placements(fleet.items, specs, fleet.wall())
