"""Decides how long the services that have left a drained machine wait for each other on their new machines. Pure.

See docs/decisions/upgrades.md#the-next-drain-is-the-second-test.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from ..records import StateRecord, UnitRecord
from . import health
from .replacement import Evidence, Replacement, evidence_of, has_failed_visitors

#: The least seconds for which a moved service must stay ready, whatever its ``monitor`` time is.
STEADY_S = 3.0
#: Seconds for which services may be broken after the last one has left.
BROKEN_S = 20.0
#: Seconds for which they may be broken after one has become healthy. Its clients may notice only at their next start.
_RECOVERY_S = 75.0
#: Seconds that a service gets while it pulls its image, is at work, or is within the start period of its health check.
#: No file can extend that.
_SLOW_START_S = 1800.0


class Condition(Enum):
    """How a service is doing that has left."""

    #: It has no machine, or another service must start first.
    WAITING = auto()
    STARTING = auto()
    BROKEN = auto()
    #: It works, in the sense of ``argosy_core/rules/deploy/replacement.py``.
    HEALTHY = auto()


class Arrival(NamedTuple):
    """A service that has left, with the id of its new machine, if it has one."""

    unit: str
    machine: str
    condition: Condition
    reason: str
    #: The seconds that it may take to become healthy.
    limit_s: float
    restarts: int = 0
    #: Its old instance still serves, so no other service waits for it.
    is_relief: bool = False
    #: It is broken, and no other service of its application can be the cause. So it gets no further time.
    is_hopeless: bool = False
    #: It is ready, and has yet to stay so.
    is_ready: bool = False


def arrival_of(
    unit: str,
    machine: str,
    wanted: UnitRecord,
    state: StateRecord | None,
    limit_s: float,
    replacement: Replacement | None = None,
    now: float = 0.0,
    is_checked: bool = True,
) -> Arrival:
    """Describe a service that its new machine is allowed to start. Without a ``replacement``, it is not monitored."""
    run = health.of_state(unit, wanted, state)
    arrival = Arrival(unit, machine, Condition.STARTING, run.state.reason, limit_s, run.restarts)
    if state is None or state.run_id != wanted.run_id:
        return arrival
    replacement = replacement or Replacement(0.0, 0.0, limit_s)
    evidence = evidence_of(replacement, run.state, now)
    if evidence is Evidence.WORKS and not state.is_young:
        return arrival._replace(condition=Condition.HEALTHY)
    if run.state.well:
        return arrival._replace(is_ready=True, reason="it has yet to stay up for its monitor time")
    is_prevented = bool(state.problem) and not state.pid and not state.pull_progress
    is_late = state.shows_life and not state.is_at_work and now - state.since > limit_s  # Only a release waits longer.
    is_troubled = run.is_troubled or is_late
    if evidence is Evidence.BROKEN or run.has_ended or is_troubled or is_prevented or state.sub == "auto-restart":
        crashes_again = run.state.is_looping and any(began >= replacement.calm_since for began in run.state.crashes)
        is_unhealthy = is_troubled and now >= replacement.calm_since
        is_hopeless = crashes_again or is_unhealthy or has_failed_visitors(run.state, replacement.calm_since)
        return arrival._replace(condition=Condition.BROKEN, is_hopeless=is_hopeless)
    is_slow = state.pull_progress or state.is_overdue or state.is_at_work or (state.starting and is_checked)
    return arrival._replace(limit_s=max(limit_s, _SLOW_START_S)) if is_slow else arrival


def _is_on_its_way(arrival: Arrival) -> bool:
    """Return whether a service is away for its move, and so may be the cause of a failure in another application."""
    is_between_machines = arrival.condition is Condition.WAITING and not arrival.machine
    return not arrival.is_relief and (arrival.condition is Condition.STARTING or is_between_machines)


class Findings(NamedTuple):
    """The services that do not work on their next machines yet, and those of them that will not."""

    unwell: list[Arrival]
    failures: list[Arrival]


class SecondTest:
    """Keeps the times of one application in one drain, on a monotonic clock. A new leader starts them again."""

    def __init__(self) -> None:
        self._left: set[str] = set()
        self._present: set[str] = set()
        self._progress_at = 0.0
        self._patient_until = 0.0

    def observe(self, arrivals: Sequence[Arrival], now: float) -> list[str]:
        """Note the services that have left and not passed yet, and return those that pass now."""
        passed = []
        for arrival in arrivals:
            if arrival.unit not in self._left:
                self._left.add(arrival.unit)
                self._note_progress(now, BROKEN_S)
            if arrival.condition is Condition.HEALTHY:
                passed.append(arrival.unit)
                self.note_pass(now)
        return passed

    def follow(self, arrivals: Sequence[Arrival], now: float) -> Findings:
        """Observe and judge all services at once, for a caller to which those that have passed are no longer listed."""
        present = {arrival.unit for arrival in arrivals}
        if self._present - present:
            self.note_pass(now)
        self._present = present
        self.observe(arrivals, now)
        unwell = [arrival for arrival in arrivals if arrival.condition is not Condition.HEALTHY]
        return Findings(unwell, [arrival for arrival in self.failures(arrivals, now) if arrival in unwell])

    def note_pass(self, now: float) -> None:
        """Give the broken services time to notice that another one works again."""
        self._note_progress(now, _RECOVERY_S)

    def await_departure(self, now: float) -> None:
        """Delay the verdict for a service that is still stopping or being copied, since the others may need it."""
        if now - self._progress_at < _SLOW_START_S:
            self._patient_until = max(self._patient_until, now + BROKEN_S)

    def failures(self, arrivals: Sequence[Arrival], now: float) -> list[Arrival]:
        """Return the services to blame, once waiting has no prospect. A broken one may need one that is starting."""
        starting = [arrival for arrival in arrivals if arrival.condition in (Condition.STARTING, Condition.HEALTHY)]
        broken = [arrival for arrival in arrivals if arrival.condition is Condition.BROKEN]
        hopeless = [arrival for arrival in broken if arrival.is_hopeless]
        if hopeless and not any(map(_is_on_its_way, arrivals)):
            return hopeless
        if not arrivals or now < self._patient_until:
            return []
        if broken and all(arrival.is_relief for arrival in starting):
            return broken
        if now - self._progress_at > min(_SLOW_START_S, max(arrival.limit_s for arrival in arrivals)):
            late = [one for one in arrivals if not one.is_ready or one.restarts >= health.LOOP_RESTARTS]
            return broken + [arrival for arrival in starting if arrival in late] or late
        return []

    def _note_progress(self, now: float, patience_s: float) -> None:
        self._progress_at = now
        self._patient_until = max(self._patient_until, now + patience_s)
