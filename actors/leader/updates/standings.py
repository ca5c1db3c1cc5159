"""Tells from the scheduler's view what each machine has to lose in a round."""

from __future__ import annotations

from dataclasses import dataclass
from heapq import nsmallest

from argosy_core.rules.records import Desired
from argosy_core.rules.scheduling.machine_condition import takes_databases
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.updates.order import Burden, Standing
from argosy_core.rules.volumes import databases
from kernel.actor import Actor

from ...images.messages import UNAVAILABLE
from ..scheduling.view import View

#: The number of a machine's units that are examined, besides those with volumes.
_UNITS_MAX = 10
_SCHEDULER_S = 5.0


@dataclass(frozen=True, slots=True)
class Standings:
    """Ask the local scheduler for the :class:`Standing` of each live machine, by its id."""


async def ask_standings(actor: Actor) -> dict[str, Standing]:
    """Return the local scheduler's standings. There are none while it is starting."""
    scheduler = actor.system.find("scheduler")
    if scheduler is None:
        return {}
    try:
        found: dict[str, Standing] | None = await actor.ask(scheduler, Standings(), _SCHEDULER_S)
    except UNAVAILABLE:
        return {}
    return found or {}


def standings(view: View) -> dict[str, Standing]:
    """Return the standing of each live machine."""
    state = view.placements
    with_volumes = {unit for users in view.volume_users.by_volume.values() for unit in users}
    found = {}
    for machine, known in state.machines.items():
        here = state.on.get(machine, set())
        units = (here & with_volumes).union(nsmallest(_UNITS_MAX, here))
        services = [view.specs[unit] for unit in units if _is_service(view, unit)]
        movable = [spec for spec in services if not spec.machine_id and not state.volumes.fixed(spec)]
        found[machine] = Standing(
            burden=max(map(_burden, services), default=Burden.NOTHING),
            movable=max(map(_burden, movable), default=Burden.NOTHING),
            takes_databases=bool(state.volumes.replicated) and takes_databases(known),
        )
    return found


def _burden(spec: UnitSpec) -> Burden:
    if not spec.volumes:
        return Burden.SERVICES
    return Burden.DATABASE if databases.written(spec) else Burden.VOLUMES


def _is_service(view: View, unit: str) -> bool:
    spec = view.specs.shared.get(unit)
    if spec is None or not spec.is_service:
        return False
    return view.units[unit].desired is Desired.LAUNCHED
