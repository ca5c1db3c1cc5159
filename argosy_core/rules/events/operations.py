"""What changes of releases, of operations on volumes and of the audit log mean; see ``units.py``."""

from __future__ import annotations

from collections.abc import Iterator

from ..apps.records import AppRecord
from ..operation_row import Operation
from ..records import AuditEntry, VolumeOperation, VolumePhase
from .rows import COMMAND, Level, Note


def of_app(app: str, now: AppRecord | None, before: AppRecord | None) -> Iterator[Note]:
    """The releases of an application."""
    if now is None:
        yield Note("release", f"application {app} is removed", cause="removed", app=app)
        return
    release = now.releases[-1]
    known = next((one for one in before.releases if one.number == release.number), None) if before else None
    name = f"release {release.number} of {app}"
    if known is None:
        changes = ", ".join(f"{change} {unit}" for unit, change in release.changes.items())
        what = f"rollback to {release.restores}" if release.restores else changes
        yield Note("release", f"{name} begins: {what}", cause="begun", app=app)
    if release.failure and not (known and known.failure):
        yield Note(
            kind="release",
            text=f"{name} has failed",
            level=Level.TROUBLE,
            unit=release.culprit,
            machine="",
            reason=release.failure,
            cause="failed",
            app=app,
        )
    if release.ended and not (known and known.ended):
        cause = "undone" if release.failure else "live"
        yield Note("release", f"{name} is {cause}", cause=cause, app=app)


def of_volume(_: str, now: VolumeOperation | None, before: VolumeOperation | None) -> Iterator[Note]:
    """The beginning and the end of a move, restore or import."""
    if now is None or (before is not None and (now.phase == before.phase or not now.phase.is_over)):
        return
    phase = now.phase.value if now.phase.is_over else "begun"
    level = Level.TROUBLE if now.phase is VolumePhase.FAILED else Level.CHANGE
    text = f"{now.kind} of volume {now.volume}: {phase}"
    yield Note(
        kind="volume",
        text=text,
        level=level,
        unit=next(iter(now.units), ""),
        machine=now.target,
        reason=now.reason,
        cause=phase,
    )


def of_operation(now: Operation | None, before: Operation | None) -> Iterator[Note]:
    """The beginning, the restarts and the end of an operation whose kind has no events of its own."""
    is_running, was_running = (one is not None and not one.is_over for one in (now, before))
    if is_running != was_running and (last := now or before) is not None:
        cause = "begun" if is_running else last.phase if last.is_over else "ended"
        level = Level.TROUBLE if cause == "failed" else Level.CHANGE
        yield Note(
            "operation", f"{last.kind} of {last.subject}: {cause}", level, reason=now.reason if now else "", cause=cause
        )
    elif is_running and now is not None and before is not None and now.attempt > before.attempt:
        yield Note(
            "operation", f"{now.kind} of {now.subject}: restarted", Level.CHANGE, reason=now.reason, cause="restarted"
        )


def author_of(entry: AuditEntry) -> str:
    """A command, and who gave it."""
    return f"{entry.verb.replace('.', ' ')} by {entry.who}"


def of_command(entry: AuditEntry) -> Iterator[Note]:
    """A command that no other event stands for.  Those about keys are none of the fleet's events."""
    if entry.verb.startswith("kv.") or entry.result == "asked":
        return
    about = dict(part.partition(" ")[::2] for part in entry.about.split("; "))
    unit = about.get("unit") or about.get("units", "")
    unit = "" if "," in unit or "{" in unit else unit if "." in unit or not unit else f"{unit}.service"
    app = about.get("name", "") if entry.verb.startswith("app.") else ""
    has_failed = entry.result != "done"
    text = ("command failed" if has_failed else "command") + (f": {entry.about}" if entry.about else "")
    result = entry.result if has_failed else ""
    yield Note(
        kind=COMMAND,
        text=text,
        level=Level.CHANGE,
        unit=unit,
        machine=about.get("machine", ""),
        reason=result,
        cause=result,
        app=app,
    )
