"""The changes that a release makes to the units that back its application up."""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.apps.data_jobs import release_backup_unit
from argosy_core.rules.apps.records import AppRecord, BackupSchedule
from argosy_core.rules.apps.releases.release import Step
from argosy_core.rules.backups import tasks
from argosy_core.rules.records import UNITS, Desired, key_of
from argosy_core.store import commands

from ...stored_units import StoredUnits, new_record
from ..leader_actor import Transaction


def transaction(application: str, record: AppRecord, step: Step, stored: StoredUnits) -> Transaction:
    """Return the guards and writes for one step of a release. ``record`` is the application before that step."""
    assert record.deployment is not None
    regular_guard = stored.guard(tasks.backup_unit(application))
    if step.starts_backup:
        return [regular_guard], _start(application, record.releases[-1].number, stored)
    if step.stops_backup:
        return [stored.guard(release_backup_unit(application))], _stop(application, stored)
    goes_live = not record.current and step.record is not None and step.record.current
    if goes_live and record.deployment.resumes is not None:
        return [regular_guard], _resume(application, record.deployment.resumes, stored)
    return [], []


def _start(application: str, number: int, stored: StoredUnits) -> list[commands.Operation]:
    """Return the write that begins the backup before release ``number``, and ends that of an earlier release."""
    unit = release_backup_unit(application)
    record = new_record(tasks.release_backup_file(stored[tasks.backup_unit(application)].record.content, number))
    return [commands.put(key_of(UNITS, unit), replace(record, desired=Desired.LAUNCHED, run=number).dump())]


def _stop(application: str, stored: StoredUnits) -> list[commands.Operation]:
    """Return the write that stops the backup before a release. Its unit stays on its machine, which has its log."""
    unit = release_backup_unit(application)
    if unit not in stored:
        return []
    return [commands.put(key_of(UNITS, unit), replace(stored[unit].record, desired=Desired.LOADED).dump())]


def _resume(application: str, schedule: BackupSchedule, stored: StoredUnits) -> list[commands.Operation]:
    """Return the writes that bring back the backups of a removed application, unless it has got new ones."""
    service = tasks.backup_unit(application)
    if service in stored:
        return []
    writes = [commands.put(key_of(UNITS, service), new_record(schedule.service).dump())]
    if schedule.timer:
        timer = replace(new_record(schedule.timer), desired=Desired.LAUNCHED)
        writes.append(commands.put(key_of(UNITS, tasks.backup_timer(application)), timer.dump()))
    return writes
