"""The scheduler's view of the fleet, for commands that explain or preview its decisions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from actors.leader.scheduling.inventory import placements
from actors.pace import Pace
from argosy_core.rules.records import MACHINES, MOVES, PLACES, STATES, key_of
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.store.store import Item

from ..call import Call


async def take_part(call: Call, machines: Iterable[str], units: Iterable[str]) -> Placements:
    """A snapshot of only these machines and units; its cost does not depend on the others."""
    fleet = call.fleet
    pace = Pace(call.actor)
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
