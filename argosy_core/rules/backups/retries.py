"""When a scheduled backup that has failed is tried again.  Pure.

Each attempt is a run of its own, so its failure is reported, and reaches whoever waits for it, as without retries.
"""

from __future__ import annotations

from collections.abc import Sequence

from ..records import Desired, StateRecord, TimerRecord, UnitRecord
from .jobs import Flaw

#: The seconds between a failure and each retry.  The schedule's next turn begins the count anew.
DELAYS_S = (300.0, 1200.0, 3600.0)


def retry_at(timer: TimerRecord, service: UnitRecord, states: Sequence[StateRecord]) -> float | None:
    """Return when to start a backup's service again, or None if its timer's last turn needs no further attempt."""
    if not timer.fired or timer.retries >= len(DELAYS_S) or service.desired is not Desired.LAUNCHED:
        return None
    if any(run.result == "success" and run.ended >= timer.fired for state in states for run in state.runs):
        return None  # A later failure is that of a backup by hand.
    for state in states:
        is_saved = Flaw.of_exit(state.last_exit) is not None
        if state.run_id == service.run_id and state.active == "failed" and not is_saved:
            return max(state.since, timer.fired) + DELAYS_S[timer.retries]
    return None
