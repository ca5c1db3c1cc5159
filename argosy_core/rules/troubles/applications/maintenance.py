"""Maintenance windows that a failed release has left open, or that somebody may have forgotten."""

from __future__ import annotations

from ...apps import maintenance, way_back
from ...apps.records import AppRecord, Window
from ..report import Check, Problem
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: Seconds after which ``doctor`` reminds of an open window.
REMINDER_S = 3600.0


def left_open(name: str, record: AppRecord, window: Window, now: float) -> Trouble:
    """Describe a window that a failed release has left open.  The reason has the commands, for notifications."""
    remedy = "Once the data fits the live release, close the maintenance window"
    fix = maintenance.off_command(name)
    if record.damaged_by:  # Closing the window first would serve that data.
        remedy, fix = way_back.advice(name, record, now)
    summary = f"release {window.migration} of {name} has failed, and visitors get the maintenance page"
    return Trouble(
        id=id_of(Kind.RELEASE_FAILED, name, str(window.migration), "maintenance"),
        kind=Kind.RELEASE_FAILED,
        severity=Severity.CRITICAL,
        subject=Subject.APP,
        name=name,
        app=name,
        unit=record.releases[-1].culprit,
        summary=record.first_attempt.with_commit(summary) if record.first_attempt else summary,
        reason=maintenance.advice(name, record, now),
        since=window.since,
        remedy=remedy,
        fix=fix,
        details=argosy("app", "releases", name),
    )


def reminders(name: str, record: AppRecord, now: float) -> list[Problem]:
    """Remind of a window that has been open for long, unless it is reported as a trouble."""
    window = record.window
    if window is None or now - window.since < REMINDER_S or maintenance.is_left_open(record):
        return []
    if window.release and record.deployment is not None:
        return []
    opener = f"release {window.release}" if window.release else window.who
    problem = Problem(
        check=Check.UNITS,
        id=f"maintenance/{name}",
        app=name,
        summary=f"{name} has been in maintenance for {(now - window.since) // 3600:.0f} h",
        reason=f"{opener} opened the window, and its HTTP routes answer 503",
        remedy="If the work is done, close the window",
        fix=maintenance.off_command(name),
    )
    return [problem]
