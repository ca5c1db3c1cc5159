"""The trouble of a scheduled backup that was not made, although no run has failed."""

from __future__ import annotations

from datetime import UTC, datetime

from ...backups import volume_backups as backups
from ...backups.tasks import BackupTask
from ...unitfile.timers.timer import TimerSpec
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: A backup may be late by one interval of its schedule, but by at least this many seconds.
GRACE_S_MIN = 60.0
#: It may never be late by more than this many seconds.
GRACE_S_MAX = 3600.0
#: The seconds for which a scheduled backup waits for a planned reboot.
REBOOT_WAIT_S = 1800.0


def is_backup(unit: str, content: str) -> bool:
    """Return whether a service backs up an application, a volume or the cluster."""
    return unit.startswith(("backup.", "backup-")) and bool(backups.repository_in(content))


def overdue_at(timer: TimerSpec, since: float) -> float | None:
    """Return when the first backup after ``since`` is overdue, or None if the timer schedules none."""
    deadlines = []
    for calendar in timer.calendars:
        if (due := calendar.next_tick(since)) is not None:
            interval = (calendar.next_tick(due) or due) - due
            deadlines.append(due + timer.randomized_delay + min(max(interval, GRACE_S_MIN), GRACE_S_MAX))
    return min(deadlines, default=None)


def overdue(timer: TimerSpec, content: str, is_started: bool, last_success: float) -> Trouble:
    """Describe an overdue backup.  ``content`` is the file of its service, and ``is_started`` refers to the timer."""
    task = BackupTask.of_unit(content)
    app = task.application if task is not None and not task.is_of_cluster else ""
    history = "none has succeeded yet"
    if last_success:
        history = f"the last one succeeded on {datetime.fromtimestamp(last_success, UTC):%Y-%m-%d at %H:%M} UTC"
    if is_started:
        reason = f"its last run was stopped, or has not started; {history}"
        remedy = "Fix the cause, and run the backup now"
        fix = argosy("unit", "restart", timer.unit)
    else:
        reason = f"its timer is stopped; {history}"
        remedy = f"Destroy {timer.name.full} if you no longer want these backups. Otherwise start it"
        fix = argosy("unit", "start", timer.name.full)
    return Trouble(
        id=id_of(Kind.BACKUP_OVERDUE, timer.unit),
        kind=Kind.BACKUP_OVERDUE,
        severity=Severity.WARNING,
        subject=Subject.APP if app else Subject.UNIT,
        name=app or timer.unit,
        app=app,
        unit=timer.unit,
        summary=f"the backup of {task.subject} is overdue" if task is not None else f"{timer.unit} is overdue",
        reason=reason,
        remedy=remedy,
        fix=fix,
        details=argosy("unit", "why", timer.unit if is_started else timer.name.full),
    )
