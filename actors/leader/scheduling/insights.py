"""Passes what an application's databases report on to the machines that watch its new containers.

A machine reads only its own placements, and writes only its own states. So a watched run says in its state that it uses
data, the databases' placements ask for probes meanwhile, and their answers return in the placement of the run.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.container.database_probe import command_for
from argosy_core.rules.records import UNITS, PlaceRecord, StateRecord, key_of, name_in
from argosy_core.rules.records.units import DataChanges, Insight
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Item

from ...replica.window import scan
from .view import View


def concerned_by(view: View, unit: str, state: Item | None) -> list[str]:
    """Return the units whose placements may have to change with the new state of a unit."""
    uses_data = state is not None and b'"uses_data_since"' in state.value
    spec = view.specs.get(unit) if uses_data or _has_insight(view, unit) else None
    if spec is None or not spec.application:
        return []
    if command_for(spec):
        return [unit, *watched_in(view, spec.application)]
    return [unit, *(other.name.full for other in _members(view, spec.application) if command_for(other))]


def watched_in(view: View, application: str) -> list[str]:
    """Return the units whose placements may have to change with the record of their application."""
    return [spec.name.full for spec in _members(view, application) if _has_insight(view, spec.name.full)]


def insight_for(view: View, unit: str, machine: str) -> Insight | None:
    """Return the value for a unit's placement on a machine."""
    spec = view.specs.get(unit)
    if spec is None or not spec.application or spec.is_global:
        return None
    if command_for(spec):
        members = _members(view, spec.application)
        states = ((other, state) for other in members for state in view.states(other.name.full).values())
        return Insight(is_probed=True) if any(_needs_insight(view, *pair) for pair in states) else None
    state = view.states(unit).get(machine)
    if state is None or not _needs_insight(view, spec, state):
        return None
    reports = _reports(view, spec)
    release_began = _release_began(view, spec, state)
    return Insight(
        is_new=_is_new(view, spec, state),
        changes=_combined(reports),
        has_new_schema=any(report.schema_changed_at >= release_began for report in reports),
    )


def _needs_insight(view: View, spec: UnitSpec, state: StateRecord) -> bool:
    """Return whether a run is watched closely. A ready one that has merely been moved or restarted is not."""
    is_wanted = state.run_id == view.units[spec.name.full].run_id and not spec.is_global
    return state.uses_data_since > 0 and is_wanted and (state.is_unproven or _is_new(view, spec, state))


def _is_new(view: View, spec: UnitSpec, state: StateRecord) -> bool:
    """Return whether the newest release has started a run. A worker may begin to use its data after that is live."""
    unit = spec.name.full
    stored = (view.places.get((machine, unit)) for machine in view.places.placed.get(unit, ()))
    places = (PlaceRecord.load(item.value) for item in stored if item is not None)
    if any(place.insight is not None and place.insight.is_new and place.run_id == state.run_id for place in places):
        return True
    item = view.kept(APPS, spec.application)
    if item is None or view.timers.counts[unit] > 0:
        return False
    record = AppRecord.load(item.value)
    release = record.releases[-1]
    name = spec.name.template or unit
    if record.deployment is not None:
        return name in record.deployment.progress and not release.failure
    return name in release.changes and not release.failure and state.since <= release.ended


def _release_began(view: View, spec: UnitSpec, state: StateRecord) -> float:
    """Return when the release began under which a run has started, or infinity if another has been deployed since.

    A rollback, and the way forward after it, do not count as another.
    """
    item = view.kept(APPS, spec.application)
    releases = AppRecord.load(item.value).releases if item is not None else ()
    if any(release.began > state.since and not (release.restores or release.retried) for release in releases):
        return math.inf
    return max((release.began for release in releases if release.began <= state.since), default=0.0)


def _reports(view: View, spec: UnitSpec) -> list[DataChanges]:
    members = _members(view, spec.application)
    states = (state for other in members for state in view.states(other.name.full).values())
    return [state.data_changes for state in states if state.data_changes is not None]


def _combined(reports: list[DataChanges]) -> DataChanges | None:
    """Combine the reports of an application's databases. None means that none can be asked, or has answered yet."""
    if not reports:
        return None
    return DataChanges(
        schema=any(report.schema for report in reports),
        rows=any(report.rows for report in reports),
        has_no_logins={report.has_no_logins for report in reports if report.rows} == {True},
        busy_ports=tuple(sorted({port for report in reports for port in report.busy_ports})),
        locked_ports=tuple(sorted({port for report in reports for port in report.locked_ports})),
        advisory_ports=tuple(sorted({port for report in reports for port in report.advisory_ports})),
        writing_ports=tuple(sorted({port for report in reports for port in report.writing_ports})),
    )


def _has_insight(view: View, unit: str) -> bool:
    if unit in view.kinds.globals:
        return False
    stored = (view.places.get((machine, unit)) for machine in view.places.placed.get(unit, ()))
    return any(item is None or b'"insight":' in item.value for item in stored)  # The index lags until the next pass.


def _members(view: View, application: str) -> Iterator[UnitSpec]:
    """Yield the units of an application."""
    for key in scan(view.items(UNITS), key_of(UNITS, f"{application}-")):
        other = view.specs.get(name_in(UNITS, key))
        if other is not None and other.application == application:
            yield other
