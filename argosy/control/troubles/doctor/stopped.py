"""Finds the services of live applications that are left stopped, in short turns."""

from __future__ import annotations

from actors.pace import Pace
from actors.replica.window import Window
from actors.stored_units import unit_record
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS, AppRecord, Part
from argosy_core.rules.records import UNITS, Desired, key_of, name_in
from argosy_core.rules.troubles.applications.units import NAMED_MAX
from argosy_core.rules.troubles.report import Check, Problem, some
from argosy_core.rules.troubles.trouble import argosy, deploy_again

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.app_records import contents
from ...state.takeovers import takeover_of

#: From so many instances on, it is slower to look up each one.
_MANY_INSTANCES = 16


async def stopped_services(call: Call) -> list[Problem]:
    """One problem for each service or timer; an application that is being changed has none."""
    fleet = call.fleet
    pace = Pace(call.actor)
    problems = []
    for app in sorted(name_in(APPS, key) for key in fleet.items(APPS)):
        record = fleet.find(AppRecord, APPS, app)
        if record is None or record.deployment is not None or key_of(CLONES, app) in fleet.items(CLONES):
            continue
        if takeover_of(fleet, app) is not None:
            continue
        for name, part in contents(fleet, app, record.current).parts.items():
            if not part.is_job and (problem := _problem(fleet, app, name, part)):
                problems.append(problem)
            await pace.count(len(part.units) + 1)
    return problems


def _are_all_started(fleet: FleetMirror, part: Part) -> bool:
    """Return True if that is evident from the few records that the many instances of a large template share."""
    items = fleet.items(UNITS)
    if len(part.units) < _MANY_INSTANCES or not isinstance(items, Window) or fleet.unit(part.units[0]) is None:
        return False
    first = key_of(UNITS, min(part.units))
    last = key_of(UNITS, max(part.units))
    values = items.store.live.distinct_values(first, last + b"\0")
    return all(unit_record(value).desired is Desired.LAUNCHED for value in values)


def _problem(fleet: FleetMirror, app: str, name: str, part: Part) -> Problem | None:
    """Instances that ``unit scale`` has removed count only if none is left."""
    if _are_all_started(fleet, part):
        return None
    stored = {unit: record for unit in part.units if (record := fleet.unit(unit)) is not None}
    stopped = [unit for unit, record in stored.items() if record.desired is not Desired.LAUNCHED]
    down = stopped if stored else part.units
    if not down:
        return None
    return Problem(
        check=Check.UNITS,
        id=f"stopped/{name}",
        app=app,
        summary=f"{some(down)} {'is' if len(down) == 1 else 'are'} {'stopped' if stored else 'missing'}",
        reason=f"this service is part of the live release of {app}, and will not start automatically",
        remedy="Remove the service from the application, or start it",
        fix=argosy("unit", "start", *stopped) if 0 < len(stopped) <= NAMED_MAX else deploy_again(app),
        details=argosy("app", "status", app),
    )
