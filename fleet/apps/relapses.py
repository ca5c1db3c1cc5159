"""Tells whether the live release works again after the rollback of one that has failed.  Pure.

It may not: the failed one may have migrated the data.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from ..deploy.health import Run, settling_time
from ..storage.snapshots import KEPT_S
from .parts import Seen
from .records import AppRecord, Contents, Part, Progress

#: The most seconds for which a service is watched after its return, or after that of one that it depends on.
WATCH_S = 30.0


def find(
    live: Contents,
    seen: Mapping[str, Seen],
    progress: Mapping[str, Progress],
    now: float,
    describe: Callable[[str, str], str] = "{}: {}".format,
) -> str | None:
    """How a service fails that has got its old file back; empty if none does, None while that is open.

    ``describe`` joins a unit and its reason.
    """
    has_data = any(one.writes for one in seen.values())
    verdicts = []
    for name, own in sorted(progress.items()):
        part, one = live.parts.get(name), seen[name]
        if part is None or part.is_job or one.is_foreign:
            continue
        returned = max([own.since, *(progress[first].since for first in part.after if first in progress)])
        for unit in part.units:
            if (run := one.runs.get(unit)) is None or not run.is_launched or run.state.unplaced:
                continue
            if run.state.well:
                verdicts.append(None if _is_new(run, part, has_data, now) and now - returned < WATCH_S else "")
            elif now - returned >= WATCH_S or (returned == own.since and (run.state.failed or run.state.is_looping)):
                verdicts.append(describe(unit, run.state.reason) if run.is_ailing else "")
            else:
                verdicts.append("" if run.is_held or not run.is_placed else None)
    return next(filter(None, verdicts), None if None in verdicts else "")


def is_open(record: AppRecord) -> bool:
    """Whether the live release has failed after a rollback, and has not been seen to recover."""
    return record.deployment is None and any(one.relapse and one.number > record.current for one in record.releases)


def after_recovery(record: AppRecord, live: Contents, seen: Mapping[str, Seen], now: float) -> AppRecord:
    """The record without its relapse, if all services have been well for a while, as after a restore by hand.

    A later failure has another cause, and the data from before the failed release is no longer the way back.
    """
    runs = [run for name, part in live.parts.items() if not part.is_job for run in seen[name].runs.values()]
    started = [run for run in runs if run.is_launched]
    is_well = bool(started) and all(run.state.well and now - run.state.since >= WATCH_S for run in started)
    if not is_well and now < record.releases[-1].ended + KEPT_S:
        return record
    releases = tuple(replace(one, relapse="") if one.number > record.current else one for one in record.releases)
    return replace(record, releases=releases)


def noting_late(record: AppRecord, seen: Mapping[str, Seen]) -> AppRecord:
    """The record as the next release begins.  A service may have failed only after the rollback had ended."""
    *earlier, last = record.releases
    runs = [(unit, run) for name in last.changes if name in seen for unit, run in seen[name].runs.items()]
    looping = (f"{unit}: {run.state.reason}" for unit, run in runs if run.is_launched and run.state.is_looping)
    if not last.failure or not last.ended or last.relapse:
        return record
    return replace(record, releases=(*earlier, replace(last, relapse=next(looping, ""))))


def _is_new(run: Run, part: Part, has_data: bool, now: float) -> bool:
    """Without a health check, a program may run for some seconds before it refuses its data."""
    needs_s = (
        part.policy.monitor if has_data and not run.is_checked else settling_time(run.is_checked, part.policy.monitor)
    )
    return not run.has_ended and 0 <= now - run.state.since < needs_s
