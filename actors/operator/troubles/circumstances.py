"""Adds to each trouble what no single record shows: whether it is planned, and the sites that it concerns."""

from __future__ import annotations

from msgspec.structs import replace

from fleet.apps.records import APPS, AppRecord
from fleet.storage.status import STATUS
from fleet.troubles import ingress, planned
from fleet.troubles.report import NAMES_MAX
from fleet.troubles.trouble import Kind, Subject, Trouble
from fleet.updates.rounds import ROUND

from ...leader.reboots import round_of
from ...pace import Pace
from ...storage.access import status_of
from ..call import Call
from ..commands.app.app_records import contents, unit_states
from ..fleet_mirror import FleetMirror
from .examiner import Examiner
from .serviced_machines import ServicedMachines


async def with_circumstances(call: Call, examiner: Examiner, troubles: list[Trouble]) -> list[Trouble]:
    """Return the troubles with ``is_planned`` and ``sites``, and those of routes with their causes."""
    if not troubles:
        return []
    fleet = call.fleet
    pace = Pace(call.actor)
    machines, returned = await fleet.index(ServicedMachines).find(pace)
    applications = {}
    sites = {}
    for name in sorted({trouble.app for trouble in troubles if trouble.app}):
        if (record := fleet.find(AppRecord, APPS, name)) is None:
            continue
        newest = contents(fleet, name, record.releases[-1].number)
        if not newest.parts:  # The contents of a failed release are not kept.
            newest = contents(fleet, name, record.current)
        is_pending = bool(machines or returned) and _has_pending_service(fleet, name, record)
        applications[name] = planned.Application(record, newest, is_pending)
        units = [unit for part in newest.parts.values() for unit in part.units]
        sites[name] = tuple(sorted({route for unit in units for route in examiner.routes_of(unit)})[:NAMES_MAX])
        await pace.count(len(units) + 1)
    storage = status_of(fleet.items(STATUS).get(STATUS))
    has_round = round_of(fleet.items(ROUND).get(ROUND)).state == "running"
    found = planned.marked(troubles, planned.Work(call.wall(), machines, applications, storage, has_round, returned))
    return [
        replace(trouble, sites=sites.get(trouble.app, ())) if _may_affect_sites(trouble) else trouble
        for trouble in ingress.with_causes(found)
    ]


def _may_affect_sites(trouble: Trouble) -> bool:
    return trouble.subject is not Subject.ROUTE and trouble.kind in (*planned.OUTAGES, Kind.RELEASE_FAILED)


def _has_pending_service(fleet: FleetMirror, name: str, record: AppRecord) -> bool:
    services = (unit for unit, part in contents(fleet, name, record.current).parts.items() if not part.is_job)
    seen = unit_states(fleet).seen(name, services).values()
    return any(run.is_launched and run.state.is_pending for service in seen for run in service.runs.values())
