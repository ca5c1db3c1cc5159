"""Maintenance windows: when they open and close, and what a release stops in one.  Pure.

See docs/decisions/119-maintenance.md.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from ..ingress.maintenance_page import MaintenancePage
from . import way_back
from .records import AppRecord, Change, Contents, Phase, Stage, Window

#: The fewest seconds between the opening of a release's window and the first stop, in which open requests end.
LEAD_S = 3.0
#: The most seconds for which a release waits until every ingress serves the page.
LEAD_S_MAX = 30.0


def page_of(record: AppRecord) -> MaintenancePage | None:
    """Return what the application's routes answer, or None if its window is closed."""
    if record.window is None:
        return None
    return record.maintenance_page or MaintenancePage()


def services_to_stop(new: Contents, old: Contents, changes: Mapping[str, Change]) -> tuple[str, ...]:
    """Return the live services and timers that depend, in either release, on a job that the new release runs."""
    jobs = {name for name, part in new.parts.items() if name in changes and part.is_job and part.units}
    dependents = _dependents(new, jobs) | _dependents(old, jobs)
    return tuple(sorted(name for name in dependents if name in old.parts and not old.parts[name].is_job))


def _dependents(contents: Contents, jobs: Collection[str]) -> set[str]:
    needed_by: dict[str, list[str]] = {}
    for name, part in contents.parts.items():
        for needed in (*part.after, *part.requires):
            needed_by.setdefault(needed, []).append(name)
    found: set[str] = set()
    queue = list(jobs)
    while queue:
        added = set(needed_by.get(queue.pop(), ())) - found
        found |= added
        queue += added
    return found


def opened_by_release(record: AppRecord, now: float) -> AppRecord:
    """Open a window for the newest release, unless one is open."""
    newest = record.releases[-1]
    return replace(record, window=record.window or Window(newest.who, now, release=newest.number))


def after_step(before: AppRecord, after: AppRecord, new: Contents) -> AppRecord:
    """Update the window for a step of a release, in the transaction that makes the step."""
    window, work = after.window, before.deployment
    if window is None or work is None:
        return after
    newest = after.releases[-1]
    has_own_window = bool(work.maintenance and work.maintenance.since)
    phase = after.deployment.phase if after.deployment is not None else None
    if phase is Phase.PRUNING and work.phase is not Phase.PRUNING:
        if has_own_window:
            window = replace(window, migration=0)
    elif phase is not None or not newest.failure:
        has_started = after.deployment is not None and any(
            progress.stage is not Stage.PLACED and name in new.parts
            for name, progress in after.deployment.progress.items()
        )
        if has_own_window and phase is Phase.ROLLING and has_started:
            return replace(after, window=replace(window, migration=newest.number))
        return after
    # The release has gone live, or its rollback has ended.
    return replace(after, window=None if window.release and not window.migration else window)


def is_left_open(record: AppRecord) -> bool:
    """Return whether the window stays open because a release has failed after it may have changed the data."""
    if record.window is None or not record.window.migration:
        return False
    return record.deployment is None or record.deployment.phase is Phase.RETURNING


def off_command(name: str) -> str:
    """Return the command line that closes a window."""
    return shlex.join(["argosy", "app", "maintenance", "off", name])


def advice(name: str, record: AppRecord, now: float) -> str:
    """Say in one text why the window is open and how to close it; the text is empty if it is closed."""
    return ". ".join(advice_items(name, record, now))


def advice_items(name: str, record: AppRecord, now: float) -> list[str]:
    """Return why the window is open, followed by each thing that the user can do, with its command.

    The items have no final period. The list is empty if the window is closed.
    """
    window = record.window
    if window is None:
        return []
    if not is_left_open(record):
        return [f"{name} is in maintenance, and its routes answer 503; '{off_command(name)}' ends that"]
    reason = f"{name} stays in maintenance, because release {window.migration} may have changed the data"
    if not record.releases[-1].failure:
        return [reason, f"If the data fits release {record.current}, run '{off_command(name)}'"]
    sentence, command = way_back.advice(name, record, now)
    stop = shlex.join(["argosy", "app", "stop", name])
    return [
        reason,
        f"{sentence}: '{command}'",
        f"Then run '{off_command(name)}'",
        f"Meanwhile the old release's workers run again, unless you run '{stop}'",
    ]
