"""Judges how a unit is doing, for releases, rollouts, rolling restarts and the status of applications.  Pure.

Only the state of the wanted run counts, and only on a machine where the unit is placed and may run.  A copy that ends
elsewhere, or that was stopped earlier, has neither completed nor failed.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import lru_cache

from ..causes import Cause
from ..records import Desired, JobEnd, PlaceRecord, StateRecord, UnitRecord
from ..troubles.units import RESULTS
from ..unitfile import parser
from ..unitfile.spec import UnitSpec
from .census import Target

#: Seconds for which a unit may be unhealthy, blocked or refused by all machines before its release fails.
TROUBLE_S = 5.0
#: The highest value of ``OOMScoreAdjust=``.
_KILLED_FIRST = 1000
#: Automatic restarts after which a version that a rollback brings back does not work either.
LOOP_RESTARTS = 5
#: Seconds for which a new unit must run before its release counts as live, and one with a health check.
SETTLE_S, CHECKED_SETTLE_S = 2.0, 0.5


@dataclass(frozen=True, slots=True)
class Run:
    """The present state of a stored unit that is no template."""

    state: Target
    is_launched: bool
    is_placed: bool = True
    is_starting: bool = False  # of a job: its command runs
    is_checked: bool = False  # a health check passes
    is_troubled: bool = False  # it fails its checks, or cannot start; that may pass
    has_ended: bool = False  # by itself
    restarts: int = 0
    is_held: bool = False  # it waits for another unit

    @property
    def is_ailing(self) -> bool:
        """Whether it is unhealthy for another reason than that it has only just been started."""
        return not self.state.well and (self.state.failed or self.is_troubled or self.restarts > 0)

    def troubled_for(self, seconds: float) -> Run:
        """The verdict of a release on a unit that has been in trouble for so long."""
        return replace(self, state=replace(self.state, failed=True)) if seconds > TROUBLE_S else self


def settling_time(is_checked: bool, monitor: float) -> float:
    """Seconds for which a service of an application must stay up."""
    return min(CHECKED_SETTLE_S if is_checked else SETTLE_S, monitor)


def judge(
    unit: str,
    wanted: UnitRecord,
    places: Mapping[str, PlaceRecord],
    states: Mapping[str, StateRecord],
    end: JobEnd | None = None,
    refusal: str = "",
) -> Run:
    """The state of a unit, from its records by machine; of a global unit, that of its worst machine.

    ``end``: its last completion as a job.  ``refusal``: why the scheduler has no machine for it.
    """
    is_launched = wanted.desired is Desired.LAUNCHED
    if unit.endswith(".timer"):
        return Run(Target(wanted.hash, True), is_launched)
    if end is not None and end.run_id == wanted.run_id:
        return Run(Target(wanted.hash, True, since=end.at), is_launched, has_ended=True)
    if not places or (refusal and not states):  # a placement on a lost machine stays until there is another
        is_refused = bool(refusal) or (wanted.desired is not Desired.INACTIVE and _is_global(unit, wanted))
        reason = "no machine can take it" if is_refused else "it has no machine"
        if refusal:
            reason = f"{reason}: {refusal}"
        target = Target(
            wanted.hash,
            not is_launched,
            reason=reason,
            unplaced=is_refused,
            is_pending=is_launched,
            cause=Cause.PLACEMENT,
        )
        return Run(target, is_launched, is_placed=bool(places), is_troubled=is_refused and not places)
    runs = [_on_machine(unit, wanted.on(machine), place, states.get(machine)) for machine, place in places.items()]
    updated = [run for run in runs if run.state.version != wanted.hash]  # by the rollout of a global unit
    return min(
        updated or runs,
        key=lambda r: (not r.state.failed, not r.is_ailing, r.state.well, not r.state.is_young, -r.state.since),
    )


def _on_machine(unit: str, wanted: UnitRecord, place: PlaceRecord, state: StateRecord | None) -> Run:
    if wanted.desired is not Desired.LAUNCHED or (place.launched and place.run_id == wanted.run_id):
        return of_state(unit, wanted, state)
    if place.hold and place.run_id == wanted.run_id:
        target = Target(wanted.hash, False, reason=place.hold, is_pending=not place.blocked)
        return Run(target, True, is_troubled=bool(place.blocked), is_held=True)
    return of_state(unit, wanted, None)


def of_state(unit: str, wanted: UnitRecord, state: StateRecord | None) -> Run:
    """The part of :func:`judge` that reads a machine's report."""
    is_launched = wanted.desired is Desired.LAUNCHED
    if state is None or state.run_id != wanted.run_id:
        target = Target(
            wanted.hash, not is_launched, reason="it has not started", is_pending=is_launched, cause=Cause.MACHINE
        )
        return Run(target, is_launched)
    is_troubled, has_failed = state.health == "failing" and not state.starting, state.active == "failed"
    is_healthy = state.is_well(wanted.run_id) and (
        state.health == "passing" or state.is_over or not _has_check(unit, wanted)
    )
    is_pending = not (is_healthy or has_failed or is_troubled or state.restarts)
    target = Target(
        wanted.hash,
        is_healthy,
        has_failed,
        _reason(state),
        state.since,
        is_pending=is_pending,
        is_young=state.is_young,
        is_looping=not is_healthy and state.restarts >= LOOP_RESTARTS,
        cause=Cause.MACHINE if is_starved(unit, wanted, state) else state.blame,
    )
    return Run(
        target if is_launched else Target(wanted.hash, True),
        is_launched,
        is_starting=state.active == "activating" and state.sub != "auto-restart",
        is_checked=state.health == "passing",
        is_troubled=is_troubled,
        has_ended=state.is_over,
        restarts=state.restarts,
    )


def is_starved(unit: str, wanted: UnitRecord, state: StateRecord) -> bool:
    """Whether a container that the kernel kills first, as a clone's, was last ended for its machine's lack of memory.

    One with a limit of its own has more likely exceeded that.
    """
    restarted = state.runs[-1:] if state.restarts else ()
    if "oom-kill" not in (state.result, *(run.result for run in restarted)):
        return False
    spec = _spec(unit, wanted.content)
    container = spec.container if spec is not None else None
    return container is not None and container.oom_score_adjust == _KILLED_FIRST and not container.memory


def _reason(state: StateRecord) -> str:
    what = f"{state.active} ({state.sub})"
    if state.active == "failed":
        what = RESULTS.get(state.result, state.result)
    elif state.active == "active" and state.health == "failing":
        what = "its health check does not pass"
    return ", ".join(filter(None, (what, state.problem or state.health_detail or state.last_exit)))


def _has_check(unit: str, wanted: UnitRecord) -> bool:
    """Whether Argosy checks the unit.  The engine reports a check of its own before the container counts as active."""
    spec = _spec(unit, wanted.content) if "HealthCheck" in wanted.content else None
    return spec is not None and spec.health is not None


def _is_global(unit: str, wanted: UnitRecord) -> bool:
    """The scheduler gives no reasons for such a unit."""
    spec = _spec(unit, wanted.content) if "Global" in wanted.content else None
    return spec is not None and spec.is_global


@lru_cache(256)
def _spec(unit: str, content: str) -> UnitSpec | None:
    try:
        return parser.load_shared(unit, content)
    except ValueError:  # another version has accepted it
        return None
