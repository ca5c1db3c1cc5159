"""Tells from the scheduler's view what each machine has to lose in a round."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice

from fleet.records import Desired
from fleet.scheduling.impairments import lacks_engine
from fleet.updates.order import Burden, Standing
from fleet.volumes import databases
from kernel.actor import Actor

from ..images.messages import UNAVAILABLE
from .view import View

#: The number of a machine's units among which a service is sought.
_UNITS_MAX = 20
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
    burdens = {}
    for machine, units in state.on.items():
        if any(_is_service(view, unit) for unit in islice(units, _UNITS_MAX)):
            burdens[machine] = Burden.SERVICES
    for users in view.volume_users.values():
        for unit in users:
            for machine in state.where.get(unit, ()) if _is_service(view, unit) else ():
                burden = Burden.DATABASE if databases.written(view.specs[unit]) else Burden.VOLUMES
                burdens[machine] = max(burden, burdens.get(machine, Burden.NOTHING))
    found = {}
    for machine, known in state.machines.items():
        has_storage = bool(state.volumes.replicated) and not known.cannot_mount
        takes_databases = has_storage and known.has_engine and not lacks_engine(known) and not known.draining
        found[machine] = Standing(burdens.get(machine, Burden.NOTHING), takes_databases)
    return found


def _is_service(view: View, unit: str) -> bool:
    spec = view.specs.shared.get(unit)
    if spec is None or spec.is_global or spec.type == "oneshot":
        return False
    return view.units[unit].desired is Desired.LAUNCHED
