"""Judges whether the service of a backup saves one instant, and what it has found in its repository.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import UTC, datetime

from ...backups import volume_backups as backups
from ...backups.jobs import PROGRAM, Flaw, Unsafe
from ...backups.tasks import BackupTask
from ...records import StateRecord
from ...url_passwords import without_password
from ..applications.units import Copy
from ..report import Check, Problem
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of


def judge(unit: str, content: str, states: Iterable[StateRecord]) -> Problem | None:
    """The problem of a backup's service that reads live files, or whose last run had to."""
    if task := BackupTask.of_unit(content):
        return _of_last_run(unit, task.subject, states)
    if not (volumes := _volumes(content)) or not (repository := backups.repository_in(content)):
        return None
    if not is_current(content):
        if unit != f"{backups.unit_stem(volumes[0])}.service":
            return None  # an operator's own
        keep = re.findall(r"--keep-last (\d+)", content)[:1]
        shown = repository if without_password(repository) == repository else "REPOSITORY"
        return Problem(
            check=Check.BACKUPS,
            id=f"unsafe-backup/{unit}",
            summary=f"the backups of volume {volumes[0]} are unsafe",
            reason="they were set up for an earlier version, which reads files while they change, checks nothing, "
            "and also deletes the backups that other clusters have made of this volume",
            remedy="Set them up again; their schedule is kept",
            fix=argosy("volume", "backup", volumes[0], shown, *(["--keep", *keep] if keep else [])),
        )
    which = f"volume {volumes[0]}" if len(volumes) == 1 else f"one of the volumes {', '.join(volumes)}"
    return _of_last_run(unit, which, states)


def trouble(copy: Copy, content: str, state: StateRecord) -> Trouble | None:
    """The trouble of a backup's service whose last run had a flaw, or was unsafe other than by choice."""
    flaw = Flaw.of_exit(last := last_exit([state]))
    if (flaw is None and Unsafe.of_exit(last) in (None, Unsafe.NO_PAUSE)) or not is_current(content):
        return None
    if (problem := judge(copy.unit, content, [state])) is None:
        return None
    if (task := BackupTask.of_unit(content)) is None:
        subject = Subject.VOLUME
        name = _volumes(content)[0]
        app = copy.app
    elif task.is_of_cluster:
        subject = Subject.CLUSTER
        name = "cluster"
        app = ""
    else:
        subject = Subject.APP
        name = task.application
        app = task.application
    return Trouble(
        id=problem.id,
        kind=Kind.BACKUP_FAILED,
        severity=Severity.CRITICAL if flaw is Flaw.DAMAGED else Severity.WARNING,
        subject=subject,
        name=name,
        app=app,
        unit=copy.unit,
        machine=copy.machine,
        summary=problem.summary,
        reason=problem.reason,
        since=state.runs[-1].ended,
        remedy=problem.remedy,
        fix=problem.fix,
    )


def has_flaw(content: str, state: StateRecord) -> bool:
    """Whether this is the service of a backup that was saved, and has then found something wrong."""
    return Flaw.of_exit(last_exit([state])) is not None and is_current(content)


def _volumes(content: str) -> list[str]:
    return found[1].split() if (found := re.search(r"^WithVolumes=(.+)", content, re.MULTILINE)) else []


def _of_last_run(unit: str, which: str, states: Iterable[StateRecord]) -> Problem | None:
    if (flaw := Flaw.of_exit(last := last_exit(states))) is not None:
        return Problem(
            check=Check.BACKUPS,
            id=id_of(Kind.BACKUP_FAILED, unit, flaw.name.lower().replace("_", "-")),
            summary=f"the repository of {which} {flaw.state}",
            reason="this was reported by the last backup",
            remedy=flaw.remedy,
            fix=argosy("unit", "logs", unit),
        )
    if (cause := Unsafe.of_exit(last)) is None:
        return None
    return Problem(
        check=Check.BACKUPS,
        id=id_of(Kind.BACKUP_FAILED, unit, "unsafe"),
        summary=f"the last backup of {which} is unsafe",
        reason=f"its files were read while they changed, because {cause.reason}",
        remedy=cause.remedy,
        fix=argosy("unit", "logs", unit),
    )


def about_forgotten_run(unit: str, ended: float) -> str:
    """Describe a successful backup whose machine no longer knows whether it was of one instant."""
    moment = datetime.fromtimestamp(ended, UTC)
    return f"{unit} succeeded on {moment:%Y-%m-%d at %H:%M} UTC; 'argosy volume backups' shows whether it was safe"


def is_current(content: str) -> bool:
    """Whether this is the file of a service that captures one instant."""
    return f"\nExecStart={PROGRAM} " in content or BackupTask.of_unit(content) is not None


def last_exit(states: Iterable[StateRecord]) -> str | None:
    """How a service's last run ended; None if its machine knows of none."""
    runs = [run for state in states for run in state.runs]
    return max(runs, key=lambda run: run.ended).exit if runs else None
