"""Pure functions that judge the health of a unit, for releases, rollouts, rolling restarts and status reports.

Only the state of the wanted run counts, and only on a machine where the unit is placed and allowed to run. A copy of
the unit that exits on another machine, or that was stopped earlier, has neither completed nor failed.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import lru_cache

from ..causes import Cause
from ..container.start_checks import NOT_LISTENING, about_closed, closed_routes
from ..container.weak_checks import only_connects
from ..output import check_output
from ..records import Desired, JobEnd, PlaceRecord, StateRecord, UnitRecord
from ..records.units import Trial
from ..unitfile import parser
from ..unitfile.spec import UnitSpec
from ..volumes import databases
from . import replacement
from .census import Target
from .results import RESULTS

#: The seconds for which a unit may be unhealthy, blocked or refused by all machines before its release fails.
TROUBLE_S = 5.0
#: The highest value of ``OOMScoreAdjust=``. The kernel kills such processes first when memory runs out.
_KILLED_FIRST = 1000
#: The signals after which systemd does not count a service as failed.
_CLEAN_SIGNALS = ("SIGHUP", "SIGINT", "SIGTERM", "SIGPIPE")
#: The number of automatic restarts after which an unhealthy unit counts as being in a crash loop.
LOOP_RESTARTS = replacement.LOOP_RESTARTS
#: The seconds after which a clean exit is no sign of such a loop. Docker counts a start as successful after as many.
_LIFE_S_MIN = 10.0
#: The seconds for which a new unit without a health check must keep running before its release goes live.
SETTLE_S = 2.0
#: The same time for a unit whose health check passes. It is shorter because the check is better evidence.
CHECKED_SETTLE_S = 0.5
#: The results of a run whose program has ended with an error.
_CRASHES = ("exit-code", "signal", "core-dump", "oom-kill")
#: What systemd's states mean.
_ACTIVITIES = {"activating": "it is starting", "deactivating": "it is stopping", "inactive": "it is not running"}


@dataclass(frozen=True, slots=True)
class Run:
    """The verdict on the current run of a unit, with the details that a release needs beyond those of a rollout."""

    state: Target
    #: The unit is supposed to be running.
    is_launched: bool
    #: The unit is assigned to a machine.
    is_placed: bool = True
    #: The unit is activating. For a job, this means that its command is running.
    is_starting: bool = False
    #: The unit has a health check that does more than open a connection, and it passes.
    is_checked: bool = False
    #: The unit fails its health check or cannot start. This may be temporary, so it is not yet a failure.
    is_troubled: bool = False
    #: The unit has exited by itself.
    has_ended: bool = False
    #: The number of automatic restarts in this run.
    restarts: int = 0
    #: The scheduler holds the unit back until another unit is ready.
    is_held: bool = False
    #: The signal that has ended the unit, if that counts as a clean exit.
    ended_by: str = ""
    #: Another host name, under which the unit's volume has data.
    missed_host_name: str = ""
    #: The previous run has lasted and exited cleanly, as a worker that limits its own lifetime does.
    is_recycling: bool = False
    #: Why the unit serves nobody although it counts as started: none of its routed ports accepts connections.
    closed: str = ""
    #: Its record keeps it from starting again.
    is_superseded: bool = False
    #: The routes whose ports are closed, if its machine can see that.
    closed_routes: frozenset[str] | None = None
    side: int = 0
    #: When it entered its present state, or 0 if it has not started. A repeated health check does not change this.
    entered: float = 0.0
    #: When its start was first seen to use data, while that is watched, or 0.
    uses_data_since: float = 0.0
    #: It has an unnamed volume or a written file, which its next container gets.
    has_loose_data: bool = False
    #: Its file or its image declares ports, and it has opened none.
    has_only_closed_ports: bool = False
    #: Its previous run is kept on the other side, and has not been told to stop.
    has_previous: bool = False
    #: The TCP ports on which it listens, as far as they are known.
    open_ports: tuple[int, ...] = ()
    #: While it awaits a statement: the ports to which it is connected, and whether that waits for a lock, if known.
    peer_ports: tuple[int, ...] = ()
    awaits_lock: bool | None = None
    #: If it fails its health check: the seconds in which that check fails as often as its ``retries`` allow.
    retries_s: float = 0.0

    @property
    def is_ailing(self) -> bool:
        """Whether the unit is unhealthy because something is wrong, rather than because it is still starting."""
        return not self.state.well and (self.state.failed or self.is_troubled or self.restarts > 0)

    def troubled_for(self, seconds: float) -> Run:
        """Return the verdict after ``seconds`` of trouble: the unit has failed if that exceeds ``TROUBLE_S``."""
        return replace(self, state=replace(self.state, failed=True)) if seconds > TROUBLE_S else self


def settling_time(is_checked: bool, monitor: float) -> float:
    """Return the seconds for which a newly started service must stay up, which never exceed its ``monitor`` time."""
    return min(CHECKED_SETTLE_S if is_checked else SETTLE_S, monitor)


def judge(
    unit: str,
    wanted: UnitRecord,
    places: Mapping[str, PlaceRecord],
    states: Mapping[str, StateRecord],
    end: JobEnd | None = None,
    refusal: str = "",
) -> Run:
    """Judge a unit from its placements and reported states, both by machine.

    A global unit gets the verdict of its worst machine. ``end`` records the last completion of a job, and ``refusal``
    is the scheduler's reason for having no machine for the unit.
    """
    run = _judge_wanted_run(unit, wanted, places, states, end, refusal)
    for state in states.values():
        if state.beside is not None:
            run = replace(run, state=_with_previous(run.state, state.beside))
    if wanted.previous is not None and not wanted.previous.must_stop:
        run = replace(run, has_previous=True)
    if wanted.is_superseded:
        run = replace(run, is_superseded=True)
    if not run.state.is_pending:
        return run
    for machine, state in states.items():
        place = places.get(machine)
        run_id = wanted.on(machine).run_id
        is_old = place is None or state.run_id != run_id
        # The scheduler keeps the old placement while the units that depend on this one stop first.
        lingers = place is not None and place.run_id != run_id and state.is_busy and not place.is_kept
        if is_old and (state.active == "deactivating" or lingers):
            return replace(run, state=_awaiting_stop(run.state, state))
    return run


def _with_previous(target: Target, previous: StateRecord) -> Target:
    """Return a target that takes account of the run on its other side.

    A previous run that is kept for a target that does not work is not waited for, because nothing will stop it.
    """
    is_stopping = previous.active == "deactivating"
    if not is_stopping and not (previous.is_busy and target.well):
        return replace(target, is_covered=previous.gets_requests)
    target = replace(target, is_replacing=True)
    if target.is_pending:
        return _awaiting_stop(target, previous)
    return _explaining_stop(target, previous) if target.well else target


def _awaiting_stop(target: Target, old: StateRecord) -> Target:
    """Return a target that cannot start until its ``old`` instance has ended."""
    return _explaining_stop(replace(target, awaits_stop=True), old)


def _explaining_stop(target: Target, old: StateRecord) -> Target:
    """Return a target whose reason says how long its ``old`` instance may take, once that has got its stop signal."""
    if old.sub != "stop-sigterm":
        return target
    limit = f", which may take up to {old.stop_timeout:g} s" if old.stop_timeout else ""
    return replace(target, signaled_at=old.since, reason=f"its old instance is stopping{limit}")


def _judge_wanted_run(
    unit: str,
    wanted: UnitRecord,
    places: Mapping[str, PlaceRecord],
    states: Mapping[str, StateRecord],
    end: JobEnd | None,
    refusal: str,
) -> Run:
    """Judge a unit as :func:`judge` does, without regard to the instance that it replaces."""
    is_launched = wanted.desired is Desired.LAUNCHED
    if unit.endswith(".timer"):
        return Run(Target(wanted.hash, True), is_launched)
    if end is not None and end.run_id == wanted.run_id:
        has_migrated = any(state.is_at_work or state.work_ended for state in states.values())
        completed = Target(wanted.hash, True, since=end.at, migration_end=end.at if has_migrated else 0.0)
        return Run(completed, is_launched, has_ended=True)
    # A unit whose machine is lost keeps that placement until it gets another, but it has no state.
    if not places or (refusal and not states):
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
    serving = {
        machine: place for machine, place in places.items() if not (place.relief and place.relief.source in places)
    }
    runs = [_on_machine(unit, wanted.on(machine), place, states.get(machine)) for machine, place in serving.items()]
    # While a global unit is rolled out, only the machines that already have the new version count.
    updated = [run for run in runs if run.state.version != wanted.hash]
    return min(updated or runs, key=_worst_first)


def _worst_first(run: Run) -> tuple[bool, bool, bool, bool, float]:
    """Return a sort key that puts failed runs first, then ailing, starting and recently started ones."""
    return not run.state.failed, not run.is_ailing, run.state.well, not run.state.is_young, -run.state.since


def _on_machine(unit: str, wanted: UnitRecord, place: PlaceRecord, state: StateRecord | None) -> Run:
    """Judge a unit on one machine. If the scheduler has not yet let this run start there, its state is ignored."""
    if wanted.desired is not Desired.LAUNCHED or (place.launched and place.run_id == wanted.run_id):
        return of_state(unit, wanted, state)
    if place.hold and (place.is_kept or place.run_id == wanted.run_id):
        target = Target(
            wanted.hash, False, reason=place.hold, is_pending=not place.blocked, awaits_stop=place.awaits_stop
        )
        return Run(target, True, is_troubled=bool(place.blocked), is_held=True)
    return of_state(unit, wanted, None)


def of_state(unit: str, wanted: UnitRecord, state: StateRecord | None) -> Run:
    """Judge a unit from the state that one machine reports. A state of another run counts as "not started".

    A unit that is not supposed to be running is always well.
    """
    is_launched = wanted.desired is Desired.LAUNCHED
    if state is None or state.run_id != wanted.run_id:
        target = Target(
            wanted.hash, not is_launched, reason="it has not started", is_pending=is_launched, cause=Cause.MACHINE
        )
        return Run(target, is_launched)
    is_troubled = state.health == "failing" and not state.starting
    is_on_trial = state.trial is Trial.RUNNING
    # A run on trial has to stay up, so even a clean exit is a failure.
    has_failed = state.active == "failed" or (is_on_trial and state.is_over)
    passes_check = state.health == "passing" or state.is_over or not _has_check(unit, wanted)
    is_healthy = state.is_well(wanted.run_id) and passes_check and not has_failed
    is_pending = not (is_healthy or has_failed or is_troubled or state.restarts)
    has_lived_out = any(run.result == "success" and run.ended - run.began >= _LIFE_S_MIN for run in state.runs[-1:])
    is_recycling = has_lived_out and not is_troubled
    target = Target(
        version=wanted.hash,
        well=is_healthy,
        failed=has_failed,
        reason=_reason(state),
        since=state.ready_at or state.since,
        is_pending=is_pending,
        is_young=state.is_young,
        is_looping=not is_healthy and state.restarts >= LOOP_RESTARTS,
        cause=Cause.MACHINE if is_starved(unit, wanted, state) else state.blame,
        is_on_trial=is_on_trial,
        has_passed_trial=state.trial is Trial.PASSED,
        gets_requests=state.gets_requests,
        restarts=0 if is_recycling else state.restarts,
        exited_at=state.runs[-1].ended if state.runs else 0.0,
        crashes=_crashes(state) if state.runs and not is_healthy else (),
        is_unproven=state.is_unproven and bool(state.pid) and (state.is_at_work or not state.restarts),
        is_at_work=state.is_at_work,
        migration_end=_migration_end(unit, wanted, state),
        shows_life=state.shows_life,
        awaits_statement=state.is_at_work and bool(state.awaits_statement),
        may_listen=state.open_ports != () or not is_healthy or state.restarts > 0,
    )
    return Run(
        state=target if is_launched else Target(wanted.hash, True),
        is_launched=is_launched,
        is_starting=state.active == "activating" and state.sub != "auto-restart",
        is_checked=state.health == "passing" and not _only_connects(unit, wanted),
        is_troubled=is_troubled,
        has_ended=state.is_over,
        restarts=state.restarts,
        ended_by=str(state.last_exit) if state.is_over and state.last_exit in _CLEAN_SIGNALS and not has_failed else "",
        missed_host_name=state.missed_host_name,
        is_recycling=is_recycling,
        closed=about_closed(state.closed_ports) if state.closed_ports else "",
        closed_routes=closed_routes(state),
        open_ports=state.open_ports or (),
        peer_ports=state.peer_ports,
        awaits_lock=state.awaits_lock,
        side=state.side,
        entered=state.since,
        uses_data_since=state.uses_data_since,
        has_only_closed_ports=state.open_ports == () and state.endpoint is not None and bool(state.endpoint.mappings),
        has_loose_data=state.has_unnamed_volumes or state.has_written_files,
        retries_s=_retries_time(unit, wanted) if is_troubled else 0.0,
    )


def _migration_end(unit: str, wanted: UnitRecord, state: StateRecord) -> float:
    """Return ``Target.migration_end``. A database that works on its own files migrates nobody's schema."""
    end = math.inf if state.is_at_work else state.work_ended
    spec = spec_of(unit, wanted.content) if end else None
    return 0.0 if spec is None or databases.written(spec) else end


def _retries_time(unit: str, wanted: UnitRecord) -> float:
    spec = spec_of(unit, wanted.content)
    container = spec.container if spec is not None else None
    return container.health_interval * container.health_retries if container is not None else 0.0


def _crashes(state: StateRecord) -> tuple[float, ...]:
    """Return when each start of the current run began that has ended with an error. Earlier runs are listed, too."""
    count = state.restarts + (state.sub == "auto-restart" or state.is_over)
    runs = state.runs[-count:] if count else ()
    return tuple(run.began for run in runs if run.result in _CRASHES)


def is_starved(unit: str, wanted: UnitRecord, state: StateRecord) -> bool:
    """Return whether a container was killed because its machine ran out of memory, through no fault of its own.

    This applies only to containers that the kernel is told to kill first, such as those of a clone. A container with
    its own memory limit does not count, because it has more likely exceeded that limit.
    """
    previous_runs = state.runs[-1:] if state.restarts else ()
    if "oom-kill" not in (state.result, *(run.result for run in previous_runs)):
        return False
    spec = spec_of(unit, wanted.content)
    container = spec.container if spec is not None else None
    return container is not None and container.oom_score_adjust == _KILLED_FIRST and not container.memory


def _reason(state: StateRecord) -> str:
    """Describe a unit's state for a person, together with the most specific detail that its machine has reported."""
    if state.is_at_work and state.sub != "auto-restart":
        return "its start is at work, and does not answer yet" if state.is_unproven else "it is at work on data"
    is_starting_again = state.restarts > 0 and (state.active == "activating" or bool(state.starting))
    is_restarting = state.sub == "auto-restart" or is_starting_again
    obstacle = state.problem or state.pull_progress or ("" if is_starting_again else str(check_output(state)))
    if is_restarting and state.runs and not (obstacle or state.is_overdue):
        return _about_restarts(state)
    summary = _ACTIVITIES.get(state.active, f"{state.active} ({state.sub})")
    is_expected_to_fail = (state.starting or state.is_overdue) and not state.shows_life
    if state.active == "failed":
        summary = RESULTS.get(state.result, state.result)
    elif state.health == "failing" and (state.active == "active" or not is_expected_to_fail):
        is_closed = check_output(state).text.startswith(NOT_LISTENING)
        summary = "it cannot be reached" if is_closed else "its health check does not pass"
    elif state.is_overdue:
        summary = "it is still starting"
    return ", ".join(filter(None, (summary, obstacle or state.last_exit)))


def _about_restarts(state: StateRecord) -> str:
    """Describe how the last run of a unit has ended that is being restarted."""
    last = state.runs[-1]
    if last.result not in ("exit-code", "signal", "core-dump", "success", "protocol") or not last.exit:
        return RESULTS.get(last.result, last.result)
    verb = "keeps exiting" if state.restarts else "has exited"
    return f"it {verb} with {last.exit.removeprefix('exit ')}"


def _has_check(unit: str, wanted: UnitRecord) -> bool:
    """Return whether the unit has a health check that Argosy runs itself.

    A check that the container engine runs does not count: the unit becomes active only after that has passed.
    """
    spec = spec_of(unit, wanted.content) if "HealthCheck" in wanted.content else None
    return spec is not None and spec.health is not None


def _only_connects(unit: str, wanted: UnitRecord) -> bool:
    """Return whether the unit's check is so weak that a release must watch it like a unit without one."""
    spec = spec_of(unit, wanted.content) if '"-z"' in wanted.content or "</dev/tcp/" in wanted.content else None
    return spec is not None and spec.health is None and only_connects(spec.container)


def _is_global(unit: str, wanted: UnitRecord) -> bool:
    """Return whether the unit is global. The scheduler reports no reason when such a unit has no machine."""
    spec = spec_of(unit, wanted.content) if "Global" in wanted.content else None
    return spec is not None and spec.is_global


@lru_cache(256)
def spec_of(unit: str, content: str) -> UnitSpec | None:
    """Parse a unit file, or return None if this version of Argosy cannot parse it."""
    try:
        return parser.load_shared(unit, content)
    except ValueError:  # A host with another version of Argosy has accepted the file.
        return None
