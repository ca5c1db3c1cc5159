"""Finds the running units that would be better off in another site."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from ..cluster.geography import pair_of
from ..records import PlannedMove
from ..unitfile.spec import UnitSpec
from . import placement
from .footprints import service_of
from .locality import keepers_for, located_volumes, machines_with_data, uses_keepers
from .placement import Placements
from .placement_state import SITE_KEY
from .ranking import Ranking


class Separation(NamedTuple):
    """A service whose data a unit uses, the machine in a distant site that has this data, and the way there."""

    keeper: UnitSpec
    home: str
    round_trip_s: float


def separations(spec: UnitSpec, machine: str, state: Placements) -> Iterator[Separation]:
    """Yield the data from which a unit would be distant on a live machine."""
    sites = state.sites().by_machine
    for keeper in keepers_for([spec, *state.in_pod(spec)], state) if uses_keepers(spec) else ():
        for home in machines_with_data(keeper, state) if service_of(keeper) != service_of(spec) else ():
            distance = state.geography.distances.get(pair_of(sites[machine], sites[home]))
            if distance is not None:
                yield Separation(keeper, home, distance.round_trip_s)


def better_site(spec: UnitSpec, source: str, state: Placements) -> PlannedMove | None:
    """Return the scheduler's move for a unit, if it leads nearer to its data, or to a site with fewer replicas."""
    if not spec.is_service or spec.machine_of:
        return None
    if any(located_volumes(member, state) for member in (spec, *state.in_pod(spec))):
        return None
    unit = spec.name.full
    state.remove(unit, source)
    target = placement.choose(spec, state).machine or source
    ranking = Ranking(spec, state)
    is_better = ranking.of_site(target) < ranking.of_site(source) and ranking.rank(target) < ranking.rank(source)
    state.place(unit, source)
    return PlannedMove(unit, source, target) if is_better else None


def crowds_site(template: str, site: str, state: Placements) -> bool:
    """Return whether a site has at least two more of a template's instances than another."""
    counts = state._spread_of(template, SITE_KEY)
    return counts.get(site, 0) - min(counts.get(other, 0) for other in state.sites().sizes) > 1


def assume(move: PlannedMove, state: Placements) -> None:
    """Change the state as if a move had been made."""
    for member in (state.units[move.unit], *state.in_pod(state.units[move.unit])):
        state.remove(member.name.full, move.source)
        state.place(member.name.full, move.target)
