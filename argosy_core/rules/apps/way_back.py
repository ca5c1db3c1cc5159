"""Which release ``app rollback --data`` undoes.  Pure.

It returns to the moment before that release: to the files that were live then, and to the data of that moment.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from ..storage.snapshots import KEPT_S
from ..url_passwords import without_password
from .records import AppRecord, Release


def release_to_undo(record: AppRecord, to: int = 0) -> Release | None:
    """The release that has ended the time of release ``to``; by default the last one that was a step forward.

    Of several attempts at a migration it is the first, because the others have found the data as that one left it.
    """
    if not to and record.damaged_by and record.half_restored is None and (first := record.first_attempt):
        return first
    undone = _last_step(record, to)
    if undone is None or undone.before is None or undone.backup or record.half_restored is not None:
        return undone
    first = record.find_release(undone.before.migration)
    if first is not None and first.failure and first.before is not None and first.before.live == undone.before.live:
        return first
    return undone


def _last_step(record: AppRecord, to: int) -> Release | None:
    newest = record.releases[-1]
    if not to and newest.failure and newest.undoes:  # another attempt
        return next((one for one in record.releases if one.number == newest.undoes), None)
    if not to and newest.backup:
        return newest
    if not to and newest.undoes:  # repeated rollbacks go further back, not to and fro
        return next((one for one in record.releases if one.number == newest.restores and not one.undoes), None)
    live = to or newest.restores or (newest.before.live if newest.before is not None else 0)
    while not to and (kept := record.find_release(live)) and kept.retried and kept.relapse and kept.before:
        live = kept.before.live  # It has gone forward without ever working, so it was only an attempt.
    attempts = [one for one in record.releases if one.before is not None and one.before.live == live and not one.undoes]
    if not attempts:
        return None if to else newest
    harmful = (one for one in attempts if one.relapse)  # the data of later attempts is what it has left
    return next(harmful, attempts[-1])


def _has_copies(release: Release) -> bool:
    return bool(release.backed_up or (release.before is not None and release.before.copies))


def alternatives(record: AppRecord, now: float) -> list[int]:
    """The releases from before which there may still be data, and the unit files that belong to it."""
    kept = record.kept
    held = record.held_snapshots
    return [
        one.number
        for one in record.releases
        if one.before is not None and one.before.live in kept
        if one.backed_up or (_has_copies(one) and (one.before.copies == held or now < one.began + KEPT_S))
    ]


def held_copies(record: AppRecord) -> set[str]:
    """The snapshots that do not expire, because they have the data from before a failed migration."""
    return set(record.held_snapshots.values())


def command(name: str, leave: Sequence[str] = (), before: int = 0) -> str:
    """The command line of a rollback with data."""
    options = ["--before", str(before)] if before else []
    for volume in leave:
        options += ["--leave", volume]
    return shlex.join(["argosy", "app", "rollback", name, "--data", *options])


def restore_arguments(repository: str, is_trusted: bool = False) -> tuple[str, ...]:
    """The arguments for the advice to restore a backup.  Everybody who reads the status sees them."""
    shown = repository if repository and without_password(repository) == repository else "REPOSITORY"
    return (shown, "--trust") if is_trusted else (shown,)


def advice(name: str, record: AppRecord, now: float) -> tuple[str, str]:
    """For an application whose data may not fit its release: a sentence, and the command that it introduces."""
    undone = release_to_undo(record)
    if record.window is not None and record.window.backup and record.damaged_by:
        restore = [
            "argosy",
            "app",
            "restore",
            name,
            *record.window.restore_with,
            "--snapshot",
            record.window.backup[:8],
        ]
        return "To return to the data from before the migration, restore its last backup", shlex.join(restore)
    if record.window is not None and record.window.copies and record.damaged_by:
        copies = sorted(record.window.copies.items())
        restores = (shlex.join(["argosy", "volume", "restore", volume, "--snapshot", copy]) for volume, copy in copies)
        return "To return to the data from before the migration, restore its snapshots", " && ".join(restores)
    if undone is not None and undone.before is not None and undone.before.migration and record.damaged_by:
        undone = None  # Its copies have the damage.
    if undone is not None and undone.before is not None and undone.number in alternatives(record, now):
        text = f"If release {undone.number} has changed the data, restore the data from before that release"
        local = () if undone.backed_up else undone.before.local
        if undone.backed_up or not undone.before.problem:
            if local:
                text += f", except in {', '.join(local)}, which has no copy"
            return text, command(name, local, undone.number)
    text = "There is no snapshot to return to. Deploy a version that works with the data as it is, or restore a backup"
    return text, f"argosy app backups {shlex.quote(name)}"
