"""The scheduler's view of the fleet, for commands that explain or preview its decisions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from brain.store import Item
from fleet.records import MACHINES, MOVES, PLACES, STATES, key_of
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


async def take_part(call: Call, machines: Iterable[str], units: Iterable[str]) -> Placements:
    """A snapshot of only these machines and units; its cost does not depend on the others."""
    fleet, pace = call.fleet, Pace(call.actor)
    specs = {}
    for unit in units:
        stored = fleet.stored_units()
        if unit in stored:
            specs[unit] = stored.spec(unit)
            await pace.spend(stored.size(unit))
    machines = list(machines)
    names = {MACHINES: [(machine,) for machine in machines], MOVES: []}
    pairs = [(machine, unit) for machine in machines for unit in specs]

    def items(prefix: bytes) -> Mapping[bytes, Item]:
        known = fleet.items(prefix)
        wanted = pairs if prefix in (PLACES, STATES) else names.get(prefix)
        if wanted is None:
            return known
        return {key: known[key] for name in wanted if (key := key_of(prefix, *name)) in known}

    return placements(items, specs, fleet.wall())
