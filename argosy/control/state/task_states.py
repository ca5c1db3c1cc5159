"""Tells how the job of a backup, a restore or a clone is doing."""

from __future__ import annotations

from actors.operator.verbs.backups.app_backup import Task
from argosy_core.rules.records import Desired

from ..fleet_mirror import FleetMirror
from .units import finished_run

STOPPED = "it was stopped"


def task_of(fleet: FleetMirror, unit: str) -> Task:
    """Return the state of a job's present run. A job that was stopped or destroyed counts as failed."""
    record = fleet.unit(unit)
    if record is None or record.desired is not Desired.LAUNCHED:
        return Task(unit, "failed", "it was destroyed" if record is None else STOPPED)
    if finished_run(fleet, unit, record) is not None:
        return Task(unit, "done")
    for state in fleet.states_of(unit).values():
        if state.run_id == record.run_id:
            if state.active == "failed":
                return Task(unit, "failed", state.problem or state.last_exit or state.result)
            return Task(unit, "waiting", state.problem) if state.problem else Task(unit, "running", since=state.since)
    return Task(unit, "waiting")
