"""Finds the starts at work that a command would interrupt.

``argosy_core/rules/troubles/applications/starts_at_work.py`` has the rule.
"""

from __future__ import annotations

from collections.abc import Iterable

from actors.pace import Pace
from actors.replica.window import scan
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.troubles.applications.starts_at_work import interruption, may_need
from argosy_core.rules.unitfile import names
from argosy_core.rules.unitfile.spec import UnitSpec

from ..call import Call
from ..fleet_mirror import FleetMirror


async def starts_at_work(call: Call, units: Iterable[str], machine: str = "") -> list[str]:
    """Return the units whose starts are at work, and are among these or may need one of them.

    A template stands for its instances. With ``machine``, the units stop only there.
    """
    fleet = call.fleet
    known = fleet.stored_units()
    pace = Pace(call.actor)
    stopping: dict[str, dict[str, UnitSpec]] = {}
    for name in list(units):
        for unit in known.instances(name) if names.parse(name).is_template else [name]:
            spec = known.spec(unit) if unit in known else None
            if spec is not None and spec.application:
                stopping.setdefault(spec.application, {})[unit] = spec
            await pace.count()
    found = []
    for application, specs in stopping.items():
        for unit in units_of_application(fleet, application):
            places = [place for place, state in fleet.states_of(unit).items() if state.may_lose_work]
            start = known.spec(unit) if places and unit in known else None
            is_stopped = unit in specs and (not machine or machine in places)
            if start is not None and (is_stopped or any(may_need(start, other) for other in specs.values())):
                found.append(unit)
            await pace.count()
    return sorted(set(found))


def units_of_application(fleet: FleetMirror, application: str) -> list[str]:
    """Return the stored units whose names are in the namespace of an application."""
    return [name_in(UNITS, key) for key in scan(fleet.items(UNITS), key_of(UNITS, f"{application}-"))]


async def start_warnings(call: Call, cause: str, units: Iterable[str]) -> list[str]:
    """Return the warning that a stop of these units calls for, if there is one."""
    starts = await starts_at_work(call, units)
    return [interruption(cause, starts)] if starts else []
