"""Maintenance windows: when they open and close, and what a release stops in one.  Pure.

A release changes the window in the transaction of its own step, so no job starts unless the window records that.
Unchanged services that depend on a job stop too, because they would use half-migrated data. A release waits for the
ingresses, or a running service would accept writes after the snapshots.

After a failed migration the window stays open, because Argosy cannot tell whether another release has repaired the
data. That state belongs to the data, so it follows backups and outlives ``app remove``.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from ..ingress.maintenance_page import MaintenancePage
from ..wording import first_of
from . import way_back
from .records import AppRecord, Change, Contents, Phase, Stage, Window

#: The fewest seconds between the opening of a release's window and the first stop, in which open requests end.
LEAD_S = 3.0
#: The most seconds for which a release waits until every ingress serves the page.
LEAD_S_MAX = 30.0
#: The most open routes and ports that the advice names.
_NAMED_MAX = 5


def page_of(record: AppRecord) -> MaintenancePage | None:
    """Return what the application's routes answer, or None if its window is closed."""
    if record.window is None:
        return None
    return record.maintenance_page or MaintenancePage()


def services_to_stop(new: Contents, old: Contents, changes: Mapping[str, Change]) -> tuple[str, ...]:
    """Return the live services and timers that depend, in either release, on a job that the new release runs."""
    jobs = {name for name, part in new.parts.items() if name in changes and part.is_job and part.units}
    dependents = dependents_of(new, jobs) | dependents_of(old, jobs)
    return tuple(sorted(name for name in dependents if name in old.parts and not old.parts[name].is_job))


def dependents_of(contents: Contents, parts: Collection[str]) -> set[str]:
    """Return the parts that depend on one of these, directly or through others."""
    needed_by: dict[str, list[str]] = {}
    for name, part in contents.parts.items():
        for needed in (*part.after, *part.requires):
            needed_by.setdefault(needed, []).append(name)
    found: set[str] = set()
    queue = list(parts)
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
    window = after.window
    work = before.deployment
    if window is None or work is None:
        return after
    newest = after.releases[-1]
    has_own_window = bool(work.maintenance and work.maintenance.since)
    phase = after.deployment.phase if after.deployment is not None else None
    if phase is Phase.PRUNING and work.phase is not Phase.PRUNING:
        if has_own_window and not (work.needs_way_back and before.failed_migration):  # An update repairs nothing.
            window = Window(window.who, window.since, window.release)
    elif phase is not None or not newest.failure:
        has_started = after.deployment is not None and any(
            progress.stage is not Stage.PLACED and name in new.parts
            for name, progress in after.deployment.progress.items()
        )
        if has_own_window and phase is Phase.ROLLING and has_started:
            return replace(after, window=with_attempt(window, newest.number))
        return after
    # The release has gone live, or its rollback has ended.
    return replace(after, window=None if window.release and not window.migration else window)


def with_attempt(window: Window, release: int) -> Window:
    """Note that a release may change the data.  After a failed attempt, it only finds what that one has left."""
    if window.migration and not window.is_restored:
        return window
    return Window(window.who, window.since, window.release, release)


def inherited(record: AppRecord) -> Window | None:
    """Return an application's window for a successor that lacks its history of releases."""
    window = record.window
    if window is None or not window.migration:
        return window and replace(window, release=0)
    first = None if window.is_inherited else record.find_release(window.migration)  # It may still be running.
    if first is not None:
        window = replace(window, backup=first.backed_up, copies=first.before.copies if first.before else {})
    return replace(window, is_inherited=True)


def with_data(window: Window | None, saved: Window | None) -> Window | None:
    """Return the window once the data is replaced.  ``saved`` is the window that belongs to the new data, if any."""
    if window is None:
        return saved
    if saved is None or not saved.migration:
        return replace(window, is_restored=bool(window.migration))
    if window.migration and not (window.is_inherited and saved.backup):
        return replace(window, is_restored=False)
    return replace(saved, who=window.who, since=window.since, release=window.release, copies=window.copies)


def before_data_rollback(record: AppRecord, now: float) -> AppRecord:
    """Open the window again if the newest release is about to bring back what a failed migration has left."""
    if not (migration := _migration_in_returning_data(record)):
        return record
    attempt = record.find_release(migration)
    is_inherited = attempt is None or not attempt.failure or not attempt.before or bool(attempt.before.migration)
    saved = Window(record.releases[-1].who, now, migration, migration, is_inherited)
    return replace(record, window=with_data(record.window, saved))


def leaves_damage(record: AppRecord, left: Collection[str]) -> bool:
    """Return whether one of the volumes that a rollback skips has a copy from before a failed migration."""
    first = record.first_attempt
    return first is not None and any(first.backed_up or volume in record.held_snapshots for volume in left)


def after_data_rollback(record: AppRecord) -> AppRecord:
    """Note that the newest release has replaced what a failed migration has left."""
    if _migration_in_returning_data(record) or (record.deployment is not None and record.deployment.leaves_damage):
        return record
    return replace(record, window=with_data(record.window, None))


def _migration_in_returning_data(record: AppRecord) -> int:
    undone = record.find_release(record.releases[-1].undoes)
    return undone.before.migration if undone is not None and undone.before is not None else 0


def about_damaged(name: str, data: str, migration: int) -> str:
    """Warn whoever brings back data from the time of a failed migration."""
    return (
        f"{data} is from after the failed migration of release {migration}, and may be half-migrated, so {name} "
        "will be in maintenance"
    )


def outlasts_release(name: str, record: AppRecord) -> str:
    """Warn that a release without a window of its own does not end that of a failed migration."""
    return f"{_reason(name, record)}; only a deployment with --maintenance, or '{off_command(name)}', ends that"


def _reason(name: str, record: AppRecord) -> str:
    origin = "the former release" if record.window is not None and record.window.is_inherited else "release"
    return f"{name} stays in maintenance, because {origin} {record.failed_migration} may have changed the data"


def is_left_open(record: AppRecord) -> bool:
    """Return whether the window stays open because a release has failed after it may have changed the data."""
    if record.window is None or not record.window.migration:
        return False
    return record.deployment is None or record.deployment.phase is Phase.RETURNING


def off_command(name: str) -> str:
    """Return the command line that closes a window."""
    return shlex.join(["argosy", "app", "maintenance", "off", name])


def advice(name: str, record: AppRecord, now: float, still_open: Sequence[str] = ()) -> str:
    """Say in one text why the window is open and how to close it; the text is empty if it is closed."""
    return ". ".join(advice_items(name, record, now, still_open))


def advice_items(name: str, record: AppRecord, now: float, still_open: Sequence[str] = ()) -> list[str]:
    """Return why the window is open, followed by each thing that the user can do, with its command.

    The items have no final period. The list is empty if the window is closed. ``still_open`` names the routes and ports
    that a window does not close.
    """
    window = record.window
    if window is None:
        return []
    gaps = [f"Visitors still reach {first_of(still_open, _NAMED_MAX)}"] if still_open else []
    if not is_left_open(record):
        routes = "only its HTTP routes" if still_open else "its routes"
        return [f"{name} is in maintenance, and {routes} answer 503; '{off_command(name)}' ends that", *gaps]
    reason = _reason(name, record)
    if window.is_restored:
        return [reason, f"If the data fits release {record.current}, run '{off_command(name)}'", *gaps]
    sentence, command = way_back.advice(name, record, now)
    stop = shlex.join(["argosy", "app", "stop", name])
    return [
        reason,
        f"{sentence}: '{command}'",
        f"Then run '{off_command(name)}'",
        f"Meanwhile the old release's workers run again, unless you run '{stop}'",
        *gaps,
    ]
