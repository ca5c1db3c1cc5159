"""Tells when the jobs that timers start have run, and when they run next."""

from __future__ import annotations

from collections.abc import Iterable

from actors.leader.jobs.held_jobs import stopped_dependency
from actors.operator.verbs.rows import ScheduleRow
from argosy_core.rules.records import DONE, TIMERS, Desired, JobEnd, TimerRecord, UnitRecord
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.timers import timer

from ...fleet_mirror import FleetMirror


def schedules(fleet: FleetMirror, timers: Iterable[str]) -> list[ScheduleRow]:
    """A row for each of these timers that is stored."""
    return [_row(fleet, name, record) for name in timers if "@." not in name and (record := fleet.unit(name))]


def _row(fleet: FleetMirror, name: str, record: UnitRecord) -> ScheduleRow:
    spec = parser.load_timer(name, record.content)
    started = fleet.find(TimerRecord, TIMERS, name)
    last, result = _last_run(fleet, spec.unit, started.fired if started is not None else 0.0)
    due = None
    if record.desired is Desired.LAUNCHED:
        if result != "running" and (stopped := stopped_dependency(fleet.stored_units(), spec.unit)):
            result = f"skipped while {stopped} is stopped"
        target = timer.Target(last, 0.0) if result == "running" else timer.Target(0.0, last)
        due = timer.next_elapse(spec, started or TimerRecord(record.hash, fleet.wall()), target, fleet.wall())
    when = "; ".join(calendar.normalized() for calendar in spec.calendars) or "at intervals"
    return ScheduleRow(name, spec.unit, when, last or None, "unknown" if fleet.is_outdated else result, due)


def _last_run(fleet: FleetMirror, unit: str, fired: float) -> tuple[float, str]:
    record = fleet.unit(unit)
    end = fleet.find(JobEnd, DONE, unit)
    is_launched = record is not None and record.desired is Desired.LAUNCHED
    for state in fleet.states_of(unit).values():
        if state.active == "failed" or state.sub == "auto-restart":
            return state.since, f"failed: {state.problem or state.last_exit or state.result}"
        if state.is_busy:
            return state.since, "running"
        if record is not None and is_launched and state.is_well(record.run_id):
            return state.since, "succeeded"
    if end is not None and end.machine and (end.at >= fired or (record is not None and end.run_id == record.run_id)):
        return end.at, "succeeded"
    return fired, "" if not fired else "waiting" if is_launched else "stopped"
