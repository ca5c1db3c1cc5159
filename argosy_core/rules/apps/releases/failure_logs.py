"""Which lines of a log belong to a failed release, and how the store keeps them.  Pure.

A rollback starts the old version under the same unit name, so the end of that log explains nothing. The release records
when its failed run began and ended, and the leader copies the run's last lines into the store, because logs rotate. The
copy has its own key, so that it reaches only those who may read the application's logs.
"""

from __future__ import annotations

from collections.abc import Sequence

from ...causes import Cause
from ...records import Record, StateRecord
from ..records import LogSpan, Release

#: :class:`FailureLog` by application.
FAILURE_LOGS = b"/_argosy/app-failure-logs/"
#: The most characters that are kept of a line, and the most machines whose lines are kept.
LINE_CHARS_MAX = 1000
MACHINES_MAX = 3
#: Seconds by which a line's time may follow the end of its run. The next start takes longer.
_LATE_S = 0.02


class KeptLines(Record, frozen=True):
    """The lines of a unit on one machine, each with its time and its invocation."""

    unit: str
    machine: str
    source: str
    lines: list[tuple[float, str, str]]


class FailureLog(Record, frozen=True):
    """The last lines of the unit that has failed a release."""

    #: When that release began. Its number may be used again after a removal.
    began: float
    streams: list[KeptLines]


def span_of(release: Release, states: Sequence[StateRecord], now: float) -> LogSpan:
    """Return when the culprit's last run wrote its lines. ``states`` has its latest states with the failed file.

    The times of a run are those of its own machine, like the times of its lines.
    """
    if release.cause is not Cause.APPLICATION and not states:  # The failed version has never been started.
        return LogSpan(now, now)
    if not states:
        return LogSpan(release.began, now, is_running=True)
    state = states[-1]
    if state.runs and (state.restarts or state.last_exit):
        # A unit that has given up may have been refused its last start, which then counts as a run without lines.
        runs = state.runs[-2:] if state.restarts and state.active == "failed" else state.runs[-1:]
        return LogSpan(runs[0].began, runs[-1].ended + _LATE_S, side=state.side)
    since = state.runs[-1].ended if state.runs else release.began
    return LogSpan(since, now, is_running=True, side=state.side)
