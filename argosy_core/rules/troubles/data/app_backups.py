"""The troubles of the services that back up and restore applications."""

from __future__ import annotations

from msgspec.structs import replace

from ...apps.data_jobs import release_backup_unit
from ...apps.records import AppRecord
from ...backups import tasks
from ...backups.tasks import BackupTask
from ...records import StateRecord
from ..applications import units
from ..applications.releases import UNDONE_S
from ..applications.units import Copy
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of


def of_task(copy: Copy, content: str, state: StateRecord, now: float) -> Trouble | None:
    """The trouble of a service whose file is ``content``."""
    if (task := BackupTask.of_unit(content)) is None:
        found = units.of_state(copy, state, now)
        return _of_restore(found) if found is not None and state.active == "failed" else found
    if (found := units.of_backup(copy, content, state)) is None:
        return units.of_state(copy, state, now)
    if task.is_of_cluster:
        return replace(found, subject=Subject.CLUSTER, name="cluster", summary="the backup of the cluster has failed")
    app = task.application
    end = argosy("unit", "destroy", copy.unit, tasks.backup_timer(app))
    return replace(
        found,
        subject=Subject.APP,
        name=app,
        app=app,
        summary=f"the backup of the application {app} has failed",
        remedy=f"'{argosy('unit', 'logs', copy.unit)}' shows the error. Only if {app} was removed, end its backups "
        f"with '{end}'. Otherwise fix the error, and run the backup again",
    )


def of_release(app: str, record: AppRecord, now: float) -> tuple[Trouble, float] | None:
    """The trouble of a release that has gone on without a safe backup, and when that stops counting.

    A later release that has its backup ends it, too.
    """
    release = next((one for one in reversed(record.releases) if one.backup_problem or one.backed_up), None)
    if release is None or not release.backup_problem:
        return None
    until = (release.ended or now) + UNDONE_S
    if now >= until:
        return None
    lack = "with an unsafe backup" if release.backed_up else "without a backup"
    trouble = Trouble(
        id=id_of(Kind.BACKUP_FAILED, app, "release", str(release.number)),
        kind=Kind.BACKUP_FAILED,
        severity=Severity.WARNING,
        subject=Subject.APP,
        name=app,
        app=app,
        summary=f"release {release.number} of {app} has gone on {lack}",
        reason=release.backup_problem,
        since=release.began,
        remedy="Fix the cause before the next release, and check that a backup succeeds",
        fix=argosy("app", "backup", app),
        details=argosy("unit", "logs", release_backup_unit(app)),
    )
    return trouble, until


def _of_restore(failure: Trouble) -> Trouble:
    app = failure.unit.split(".")[1]
    return replace(
        failure,
        app=app,
        summary=f"the restore of the application {app} has failed",
        remedy=(
            f"If {app} has the data that you want, dismiss this with '{argosy('unit', 'destroy', failure.unit)}'. "
            "Otherwise fix the cause and repeat the restore, which replaces everything written since the backup"
        ),
        fix=argosy("app", "restore", app, "REPOSITORY"),
    )
