"""Finds the jobs for which the changes of ``unit apply`` wait.

``argosy_core/rules/deploy/gates.py`` does the waiting.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from actors.stored_versions import NO_GATE, Gate
from argosy_core.rules.deploy.gates import required_jobs
from argosy_core.rules.records import Desired
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.spec import UnitSpec

from ...changes.edits import CheckedFiles
from ...fleet_mirror import FleetMirror
from ...state.units import finished_run, numbered


def gates_of(
    fleet: FleetMirror, files: CheckedFiles, changes: Mapping[str, str], timed: Collection[str]
) -> dict[str, Gate]:
    """The gates of the units and templates that have one; ``changes``: of each row of the plan."""
    if all(spec.type != "oneshot" for spec in files.services.values()):
        return {}

    def file_of(unit: str) -> str:
        return unit if unit in files.services else names.parse(unit).template

    def find(unit: str) -> UnitSpec | None:
        if file_of(unit) not in files.services or unit in timed:
            return None
        return files.services.get(unit) or parser.load_shared(unit, files.texts[file_of(unit)])

    def units_of(job: str) -> list[str]:
        if not names.parse(job).is_template:
            return [job]
        count = files.services[job].replicas
        return fleet.stored_units().instances(job) if count is None else numbered(job, count)

    starting: dict[str, list[str]] = {}
    for unit, change in changes.items():
        if change in ("create", "start") and unit not in timed and not names.parse(unit).is_template:
            starting.setdefault(file_of(unit), []).append(unit)
    required = {
        name: [unit for job in required_jobs(spec, find) for unit in units_of(job)]
        for name, spec in files.services.items()
        if spec.related
    }
    is_complete = {job: _is_complete(fleet, job) for jobs in required.values() for job in jobs}
    updated = {job for job in is_complete if changes[file_of(job)] == "update"}
    skipping = {file_of(job) for job in updated if is_complete[job]}
    gates = {name: Gate(skips_old=True) for name in skipping}
    for name, jobs in required.items():
        # the scheduler holds a new unit back, unless it takes the old run of a job for the one that is required
        launches = tuple(starting.get(name, ())) if updated.intersection(jobs) else ()
        awaited = [job for job in jobs if job in updated or not is_complete[job]]
        if awaited and (launches or changes[name] == "update"):
            hashes = {job: parser.content_hash(files.texts[file_of(job)]) for job in awaited}
            gates[name] = Gate(hashes, launches, name in skipping)
    return gates


def in_order(units: Collection[str], gates: Mapping[str, Gate]) -> list[str]:
    """Jobs come before the units that wait for them, which have all of their jobs and more."""
    return sorted(units, key=lambda unit: (len(gates.get(unit, NO_GATE).jobs), unit))


def _is_complete(fleet: FleetMirror, job: str) -> bool:
    record = fleet.unit(job)
    if record is None or record.desired is not Desired.LAUNCHED:
        return False
    is_well = any(state.is_well(record.run_id) for state in fleet.states_of(job).values())
    return is_well or finished_run(fleet, job, record) is not None
