"""The trouble of a scheduled job that runs for so long that it skips its turns."""

from __future__ import annotations

from collections.abc import Iterable

from ...records import StateRecord
from ...unitfile.timers.timer import TimerSpec
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of
from .units import Copy

#: A run is a trouble once it has skipped so many turns, and has lasted so many seconds.
SKIPPED_TURNS = 3
RUN_S_MIN = 60.0
#: After so many seconds one skipped turn is enough: a monthly job must not hang for three months.
_LONG_RUN_S = 6 * 3600.0


def overdue_at(timers: Iterable[TimerSpec], since: float) -> float | None:
    """When a run that began at that time becomes a trouble; None if no turn falls due while it runs."""
    turns: set[float] = set()
    for timer in timers:
        turns.update(since + seconds * turn for seconds in timer.on_unit_active for turn in range(1, SKIPPED_TURNS + 1))
        for calendar in timer.calendars:
            moment: float | None = since
            for _ in range(SKIPPED_TURNS):
                if moment is not None and (moment := calendar.next_tick(moment)) is not None:
                    turns.add(moment)
    due = sorted(turns)
    limits = ((SKIPPED_TURNS, RUN_S_MIN), (1, _LONG_RUN_S))
    return min((max(due[count - 1], since + seconds) for count, seconds in limits if len(due) >= count), default=None)


def hung(copy: Copy, state: StateRecord) -> Trouble:
    """A run has lasted beyond :func:`overdue_at`."""
    return Trouble(
        id=id_of(Kind.UNIT_FAILED, copy.unit, "hung"),
        kind=Kind.UNIT_FAILED,
        severity=Severity.WARNING,
        subject=Subject.UNIT,
        name=copy.unit,
        app=copy.app,
        unit=copy.unit,
        machine=copy.machine,
        summary=f"{copy.unit} is skipping scheduled runs",
        reason="its current run has not ended, and no later run can start until it does",
        since=state.since,
        remedy="Set a time limit (timeout in x-argosy, or TimeoutStartSec=), or schedule the job less often. To stop "
        "the current run",
        fix=argosy("unit", "stop", copy.unit),
        details=argosy("unit", "logs", copy.unit),
    )
