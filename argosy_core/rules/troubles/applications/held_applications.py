"""The outage of an application whose services a release has stopped, or whose services wait for a job.

Such services have not failed, so they have no troubles of their own. Nothing is killed, because a migration that is
interrupted may damage the data.
"""

from __future__ import annotations

from collections.abc import Mapping

from ...apps import maintenance
from ...apps.parts import Seen
from ...apps.records import AppRecord, Change, Contents, Phase, Stage
from ...apps.service_names import ServiceNames, recorded_in
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of


def is_held(trouble: Trouble) -> bool:
    """Return whether a trouble is one of :func:`of_application`."""
    return trouble.kind is Kind.ROUTE_DOWN and trouble.subject is Subject.APP


def of_application(name: str, record: AppRecord, contents: Contents, seen: Mapping[str, Seen]) -> Trouble | None:
    """Return the outage, however short it has been. ``seen`` has the state of each part of the newest ``contents``."""
    is_removed = record.deployment is not None and record.deployment.phase is Phase.REMOVING
    is_persons_window = record.window is not None and not record.window.release
    if is_removed or is_persons_window or maintenance.is_left_open(record):
        return None
    jobs = _awaited_jobs(record, contents, seen)
    job = min(jobs, key=jobs.__getitem__, default="")
    names = ServiceNames(name, contents.by_name(), recorded_in(record))
    since = _held_since(record, contents)
    number = record.releases[-1].number
    if since is not None:
        state = "in maintenance" if record.window is not None else "stopped"
        summary = f"release {number} keeps {name} {state}"
    elif job:
        since = jobs[job]
        summary = f"{name} is waiting for its job {names.of(job)}"
    else:
        return None

    reason = f"release {number} has not finished"
    remedy = "To see what it waits for"
    fix = argosy("app", "status", name)
    if job:
        reason = f"the job {names.of(job)} is still running, and is not interrupted"
        remedy = "Check whether the job makes progress, or waits for a lock"
        fix = argosy("unit", "logs", job)
    if record.deployment is not None:
        remedy = f"'{argosy('app', 'rollback', name)}' would cancel the release. {remedy}"
    return Trouble(
        id=id_of(Kind.ROUTE_DOWN, f"app:{name}"),
        kind=Kind.ROUTE_DOWN,
        severity=Severity.CRITICAL,
        subject=Subject.APP,
        name=name,
        app=name,
        unit=job,
        summary=summary,
        reason=reason,
        since=since,
        remedy=remedy,
        fix=fix,
        details=argosy("app", "status", name),
    )


def _held_since(record: AppRecord, contents: Contents) -> float | None:
    """Return since when a release has kept its window open or a live service stopped, or None if it does neither."""
    deployment = record.deployment
    if deployment is None:
        return None
    release = record.releases[-1]
    if record.window is not None:
        return max(record.window.since, release.began)
    stops = (
        progress.since
        for name, progress in deployment.progress.items()
        if progress.stage is Stage.PLACED
        and release.changes.get(name) is not Change.CREATE
        and _is_service(name, contents)
    )
    return min(stops, default=None)


def _awaited_jobs(record: AppRecord, contents: Contents, seen: Mapping[str, Seen]) -> dict[str, float]:
    """Return when each running job began that keeps a service, or the application's window, waiting."""
    started = {
        unit: (name, run.state.since)
        for name, part in contents.parts.items()
        if part.is_job and part.units
        for unit, run in seen[name].runs.items()
        if run.is_launched and run.is_starting
    }
    if _held_since(record, contents) is not None:
        return {unit: since for unit, (_, since) in started.items()}
    waiting = {name: part for name, part in contents.parts.items() if _is_waiting(name, record, seen[name])}
    if not any(_is_service(name, contents) for name in waiting):
        return {}
    needed = {dependency for part in waiting.values() for dependency in (*part.after, *part.requires)}
    return {unit: since for unit, (name, since) in started.items() if name in needed}


def _is_waiting(name: str, record: AppRecord, seen: Seen) -> bool:
    """Return whether a part does not run, because the scheduler or a release has yet to start it."""
    if any(map(seen.is_up, seen.runs)):
        return False
    if any(run.is_held for run in seen.runs.values()):
        return True
    if record.deployment is None:
        return False
    return not record.current or record.releases[-1].changes.get(name) is Change.START


def _is_service(name: str, contents: Contents) -> bool:
    return name in contents.parts and not contents.parts[name].is_job and not name.endswith(".timer")
