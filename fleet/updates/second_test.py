"""Judges whether the services that have left a drained machine work on their new machines. Pure.

See docs/decisions/upgrades.md#the-next-drain-is-the-second-test.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from ..deploy import health
from ..records import StateRecord, UnitRecord

#: Seconds for which a service must stay healthy.
STEADY_S = 3.0
#: Seconds for which services may be broken after the last one has left.
BROKEN_S = 20.0
#: Seconds for which they may be broken after one has become healthy. Its clients may notice only at their next start.
_RECOVERY_S = 75.0
#: Seconds that a service gets while it pulls its image, or is within the start period of its health check. No file can
#: extend that.
_SLOW_START_S = 1800.0


class Condition(Enum):
    """How a service is doing that has left."""

    #: It has no machine, or another service must start first.
    WAITING = auto()
    STARTING = auto()
    BROKEN = auto()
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


def arrival_of(unit: str, machine: str, wanted: UnitRecord, state: StateRecord | None, limit_s: float) -> Arrival:
    """Describe a service that its new machine is allowed to start."""
    run = health.of_state(unit, wanted, state)
    condition = Condition.STARTING
    if state is not None and state.run_id == wanted.run_id:
        is_prevented = bool(state.problem) and not state.pid and not state.pull_progress
        if run.state.well and not state.is_young:
            condition = Condition.HEALTHY
        elif run.has_ended or run.is_troubled or is_prevented or state.sub == "auto-restart":
            condition = Condition.BROKEN
        elif state.pull_progress or state.starting or state.is_overdue:
            limit_s = max(limit_s, _SLOW_START_S)
    return Arrival(unit, machine, condition, run.state.reason, limit_s, run.restarts)


class SecondTest:
    """Keeps the times of one application in one drain, on a monotonic clock. A new leader starts them again."""

    def __init__(self) -> None:
        self._left: set[str] = set()
        self._healthy_since: dict[tuple[str, str, int], float] = {}
        self._progress_at = 0.0
        self._patient_until = 0.0

    def observe(self, arrivals: Sequence[Arrival], now: float) -> list[str]:
        """Note the services that have left and not passed yet, and return those that pass now."""
        healthy_since = {}
        passed = []
        for arrival in arrivals:
            if arrival.unit not in self._left:
                self._left.add(arrival.unit)
                self._note_progress(now, BROKEN_S)
            if arrival.condition is Condition.HEALTHY:
                run = (arrival.unit, arrival.machine, arrival.restarts)
                healthy_since[run] = self._healthy_since.get(run, now)
                if now - healthy_since[run] >= STEADY_S:
                    passed.append(arrival.unit)
                    self.note_pass(now)
        self._healthy_since = healthy_since
        return passed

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
        if not arrivals or now < self._patient_until:
            return []
        if broken and all(arrival.is_relief for arrival in starting):
            return broken
        if now - self._progress_at > min(_SLOW_START_S, max(arrival.limit_s for arrival in arrivals)):
            return broken + starting or list(arrivals)
        return []

    def _note_progress(self, now: float, patience_s: float) -> None:
        self._progress_at = now
        self._patient_until = max(self._patient_until, now + patience_s)
