"""Tells of a failed release whether the one before it works again."""

from __future__ import annotations

from collections.abc import Iterable

from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.releases.relapses import WATCH_S, is_site_down
from argosy_core.rules.apps.wording import about_unit
from argosy_core.rules.deploy.health import LOOP_RESTARTS
from argosy_core.rules.troubles.applications import releases
from argosy_core.rules.troubles.trouble import Kind, Subject, Trouble

from ..fleet_mirror import FleetMirror
from ..state.app_records import contents, unit_states


def with_relapses(fleet: FleetMirror, troubles: Iterable[Trouble], now: float) -> list[Trouble]:
    """The troubles, with the present state of their applications in those of releases."""
    found: list[Trouble | None] = []
    for trouble in troubles:
        is_own = trouble.kind is Kind.RELEASE_FAILED and trouble.subject is Subject.APP
        if is_own and (record := fleet.find(AppRecord, APPS, trouble.app)) is not None:
            found.append(releases.with_relapse(trouble, record, failing_service(fleet, trouble.app, record, now), now))
        else:
            found.append(trouble)
    return [one for one in found if one is not None]


def failing_service(fleet: FleetMirror, name: str, record: AppRecord, now: float) -> str:
    """How a service of the live release fails; empty if none does.  One in a restart loop runs now and then."""
    live = contents(fleet, name, record.current).parts
    for seen in unit_states(fleet).seen(name, (unit for unit, part in live.items() if not part.is_job)).values():
        for unit, run in seen.runs.items() if not seen.is_foreign else ():
            if run.is_launched and run.is_ailing and not run.state.unplaced:
                return about_unit(name, record, unit, run.state.reason)
            if run.restarts >= LOOP_RESTARTS and not run.is_checked and now - run.state.since < WATCH_S:
                return about_unit(name, record, unit, f"it was restarted {run.restarts} times")
    return record.releases[-1].relapse if is_site_down(record) else ""
