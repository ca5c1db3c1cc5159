"""The backup that saves an application before a release that may migrate its local volumes.  Pure.

Local volumes have no snapshots, so this backup is what ``app rollback --data`` returns to. The steps are:

1. The command that begins the release stores a :class:`PendingBackup` with it.
2. After the pulls, and before any service stops, the leader starts a copy of the application's backup service. So the
   release needs neither the client, nor a caller who may make backups.
3. That service reports its backup, which ends the wait. If it fails or takes too long, the leader stops it. The release
   then goes on and raises an alert, or fails if the backup was required.

Retention counts these backups separately, or a day of deployments would replace a month of history.
"""

from __future__ import annotations

from msgspec.structs import replace

from ...causes import Cause
from ...deploy.health import Run
from ..records import AppRecord, PendingBackup, Phase
from .history import fail

#: The seconds for which a release waits for a machine to start the backup's service.
START_S = 300.0
#: The seconds for which a release waits for a backup that it can do without.
WAIT_S = 3600.0


def is_awaited(record: AppRecord, number: int) -> bool:
    """Return whether release ``number`` waits for its backup, so that the data still belongs to the live release."""
    deployment = record.deployment
    if deployment is None or deployment.phase is not Phase.FETCHING or record.releases[-1].number != number:
        return False
    return deployment.backup is not None and bool(deployment.backup.since)


def reason_to_give_up(pending: PendingBackup, run: Run | None, now: float) -> str:
    """Return why no backup will come, or an empty string. ``run`` is None until the service is seen in the store."""
    waited_s = now - pending.since
    if run is not None and not run.is_launched:
        return "it was stopped"
    if run is not None and run.state.failed:
        return run.state.reason or "it has failed"
    if run is not None and run.has_ended:
        return "it ended without a backup"
    if waited_s > START_S and (run is None or not run.is_starting):
        return f"no machine was running it after {START_S / 60:g} minutes"
    if waited_s > WAIT_S and not pending.is_required:
        return f"it took longer than {WAIT_S / 60:g} minutes"
    return ""


def with_backup(record: AppRecord, backup: str, unsafe: str) -> AppRecord:
    """Return the record once its release has a backup. ``unsafe`` says why that may not restore consistently."""
    return _after_waiting(record, backup, unsafe)


def without_backup(record: AppRecord, unit: str, why: str) -> AppRecord:
    """Return the record of a release whose service ``unit`` has made no backup."""
    assert record.deployment is not None and record.deployment.backup is not None
    problem = f"{why}; see 'argosy unit logs {unit}'"
    if not record.deployment.backup.is_required:
        return _after_waiting(record, "", problem)
    failure = f"nothing was changed, because {unit} has made no backup: {problem}"
    return fail(_after_waiting(record, "", ""), failure, cause=Cause.STORAGE)


def _after_waiting(record: AppRecord, backup: str, problem: str) -> AppRecord:
    assert record.deployment is not None
    *earlier, release = record.releases
    release = replace(release, backed_up=backup, backup_problem=problem)
    return replace(record, releases=(*earlier, release), deployment=replace(record.deployment, backup=None))
