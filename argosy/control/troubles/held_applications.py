"""Finds the applications that a release or a job keeps down."""

from __future__ import annotations

from actors.pace import Pace
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS, AppRecord, Contents
from argosy_core.rules.records import key_of, name_in
from argosy_core.rules.troubles.applications.held_applications import of_application
from argosy_core.rules.troubles.trouble import Trouble

from ..call import Call
from ..deploying import Deploying
from ..fleet_mirror import FleetMirror
from ..state.app_records import contents, unit_states
from .examiner import Examiner


async def held_applications(call: Call, examiner: Examiner) -> list[Trouble]:
    """Return their outages. Only applications with a deployment or a starting unit are examined."""
    fleet = call.fleet
    pace = Pace(call.actor)
    deploying = {name_in(APPS, key) for key in fleet.index(Deploying).keys}
    found = []
    for name in sorted(deploying.union(examiner.starting.values())):
        record = fleet.find(AppRecord, APPS, name)
        if record is None or key_of(CLONES, name) in fleet.items(CLONES):
            continue
        newest = newest_contents(fleet, name, record)
        seen = unit_states(fleet).seen(name, newest.parts)
        trouble = of_application(name, record, newest, seen)
        if trouble is not None:
            found.append(trouble)
        await pace.rows(1 + sum(len(part.runs) for part in seen.values()))
    return found


def newest_contents(fleet: FleetMirror, name: str, record: AppRecord) -> Contents:
    """Return the contents of the newest release, or those of the live one if the newest has been rolled back."""
    newest = contents(fleet, name, record.releases[-1].number)
    return newest if newest.parts else contents(fleet, name, record.current)
