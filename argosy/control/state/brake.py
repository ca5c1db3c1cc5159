"""Tells whether the brake keeps the units of lost machines from failing over."""

from __future__ import annotations

from argosy_core.rules.records import MACHINES, name_in
from argosy_core.rules.scheduling import site_brake
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.site_brake import BRAKE_RELEASE, BrakeRelease

from ..fleet_mirror import FleetMirror
from ..locations import Locations


def may_hold(fleet: FleetMirror, state: Placements) -> bool:
    """Return whether the brake holds, provided that the lost machines were lost at once."""
    lost = lost_machines(fleet)
    as_one = site_brake.largest_lost_domain(lost, fleet.index(Locations).domains())
    if as_one and shortage_without(fleet, lost, state):
        as_one = frozenset()
    item = fleet.items(BRAKE_RELEASE).get(BRAKE_RELEASE)
    released = BrakeRelease.load(item.value).machines if item is not None else ()
    return site_brake.engages(lost.difference(released), as_one, alive=len(state.machines))


def lost_machines(fleet: FleetMirror) -> set[str]:
    """Return the ids of the machines that have no lease."""
    machines = (name_in(MACHINES, key) for key in fleet.items(MACHINES))
    return {machine for machine in machines if not fleet.is_alive(machine)}


def shortage_without(fleet: FleetMirror, lost: set[str], state: Placements) -> str:
    """Return what the other machines lack to run the units of the lost ones, or an empty string."""
    return site_brake.shortage((unit for machine in lost for unit in fleet.units_on(machine)), lost, state)
