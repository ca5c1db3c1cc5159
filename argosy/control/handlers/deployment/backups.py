"""Decides whether the cluster backs an application up before a release, and which backups come back with it."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs.apps.app import AppPlan, DeployArguments
from argosy_core.rules.apps.data.precautions import Backup
from argosy_core.rules.apps.records import APPS, AppRecord, BackupSchedule
from argosy_core.rules.apps.remembered import Remembered
from argosy_core.rules.backups import tasks
from argosy_core.rules.version import BACKS_UP_RELEASES
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.edits import CheckedFiles
from ...fleet_mirror import FleetMirror
from ...state.volumes import volumes_of
from .app_drafts import Draft
from .app_plans import plan_of


def backup_for(call: Call, args: DeployArguments) -> Backup:
    """Return what a deployment does about a backup, or raise an error if it requires one that cannot be made."""
    fleet = call.fleet
    name = args.name
    if args.needs_backup and args.no_backup:
        raise BadRequest("--backup and --no-backup exclude each other")
    if args.backed_up:
        return Backup.MADE
    if args.no_backup:
        return Backup.DECLINED
    record = fleet.find(AppRecord, APPS, name)
    if record is None or not record.current or fleet.unit(tasks.backup_unit(name)) is None:
        if args.needs_backup:
            setup = f"the repository of an earlier 'argosy app backup {name} REPOSITORY'"
            raise Failed(f"nothing was deployed; --backup needs {setup}, and a live release")
        return Backup.NO_REPOSITORY
    if args.needs_backup:
        fleet.require(BACKS_UP_RELEASES)
        return Backup.REQUIRED
    return Backup.NEEDS_UPGRADE if fleet.lacking(BACKS_UP_RELEASES) else Backup.AUTOMATIC


async def plan_with_backup(
    call: Call, draft: Draft, files: CheckedFiles, backup: Backup, no_snapshot: bool, is_rollback: bool = False
) -> AppPlan:
    """Return the plan of a release, which tells whether the cluster backs the application up first."""
    precautions = draft.data.precautions
    backs_up = bool(draft.changes) and precautions.backs_up(backup, draft.runs_job)
    is_backed_up = backs_up or backup is Backup.MADE
    plan = await plan_of(call, draft, files, is_rollback, no_snapshot, is_backed_up, backup is Backup.NO_REPOSITORY)
    notes = precautions.about_backup(draft.name, draft.number, backup, draft.runs_job) if draft.changes else []
    return replace(plan, backs_up=backs_up, notes=[*plan.notes, *notes])


def schedule_to_resume(fleet: FleetMirror, name: str, remembered: Remembered | None) -> BackupSchedule | None:
    """Return the backups that an application had before it was removed, unless it is live or has no volumes."""
    record = fleet.find(AppRecord, APPS, name)
    if record is not None and record.current:
        return None
    if remembered is None or remembered.backups is None or not volumes_of(fleet, name):
        return None
    return remembered.backups
