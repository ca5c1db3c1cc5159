"""What changes of the records of units mean.  Functions take the name in the key, the record, and the previous one."""

from __future__ import annotations

from collections.abc import Iterator

from ..deploy.restart import RestartRecord
from ..output import check_output
from ..records import Desired, Move, PlaceRecord, RolloutPhase, RolloutRecord, Run, StateRecord, TimerRecord, UnitRecord
from ..wording import counted
from .rows import Level, Note, utc

ROUTINE, CHANGE, TROUBLE = Level
#: Seconds after which the report of a run's end is late.
LATE_S = 10.0
MACHINE_LOST = "its machine was lost"

_ASKED = {
    Desired.LAUNCHED: "is to run",
    Desired.LOADED: "is to be placed, and not to run",
    Desired.INACTIVE: "is to be unloaded",
}
#: systemd's results that say more than the exit of the process.
_RESULTS = {
    "oom-kill": "killed for memory",
    "timeout": "timed out",
    "unhealthy": "its health check failed",
    "watchdog": "its watchdog expired",
    "resources": "could not be started",
    "protocol": "ended before it was ready",
    "start-limit-hit": "started too often",
    "exec-condition": "skipped by ExecCondition=",
}


def of_unit(unit: str, now: UnitRecord | None, before: UnitRecord | None) -> Iterator[Note]:
    """What operators, rollouts and timers want of a unit."""
    if now is None:
        yield Note("destroyed", "destroyed", CHANGE, unit)
        return
    if before is None:
        yield Note("submitted", f"submitted as version {now.hash[:8]}", ROUTINE, unit)
    elif now.hash != before.hash:
        yield Note("updated", f"version {before.hash[:8]} becomes {now.hash[:8]}", CHANGE, unit)
    if now.desired != (before.desired if before is not None else Desired.INACTIVE):
        yield Note("desired", _ASKED[now.desired], ROUTINE if before is None else CHANGE, unit)
    elif before is not None and now.run != before.run:
        yield Note("desired", "is to be restarted", CHANGE, unit, cause="request")
    if now.replicas is not None and (before is None or now.replicas != before.replicas):
        yield Note("scaled", f"is to have {now.replicas} instances", CHANGE, unit)


def of_placement(names: str, now: PlaceRecord | None, before: PlaceRecord | None) -> Iterator[Note]:
    """The scheduler's decisions."""
    machine, _, unit = names.partition("/")
    if before is None:
        yield Note("placed", "placed", ROUTINE, unit, machine)
    elif now is None:
        yield Note("unplaced", "taken off", ROUTINE, unit, machine)
    elif now.hold and now.hold != before.hold:
        yield Note("held", f"held: {now.hold}", TROUBLE if now.blocked else ROUTINE, unit, machine, now.hold)


def of_moves(unit: str, now: list[Move] | None, before: list[Move] | None) -> Iterator[Note]:
    """Why a unit leaves a machine."""
    for move in now or ():
        if not any((old.time, old.source, old.why) == (move.time, move.source, move.why) for old in before or ()):
            level, cause = (TROUBLE, "machine-lost") if move.is_loss else (CHANGE, "")
            yield Note(
                kind="moved",
                text="moves to another machine",
                level=level,
                unit=unit,
                machine=move.source,
                reason=move.why,
                cause=cause,
            )


def of_state(names: str, now: StateRecord | None, before: StateRecord | None, time: float) -> Iterator[Note]:
    """What a machine reports at a Unix time.  It skips states that last only moments, but lists the last runs."""
    machine, _, unit = names.partition("/")
    if now is None:
        yield Note("gone", "removed", ROUTINE, unit, machine)
        return
    ended = _new_runs(now, before, time)
    is_first = before is None or _is_claim(before)
    count = _restarts(now, before)
    if not is_first and count > len(ended) == len(now.runs) > 0:
        reason = "its machine could not report them in time; the unit's log may say why"
        unlisted = count - len(ended)
        yield Note("restarted", f"has restarted {counted(unlisted, 'time')}", TROUBLE, unit, machine, reason)
    restarted = ended[:count] if before is not None else ended[-1:] * count
    for run in restarted:
        reason, cause = _why(run.result, run.exit, now, before)
        late = f" at {utc(run.ended)}" if 0 < run.ended < time - LATE_S else ""
        level = CHANGE if run.result == "success" else TROUBLE
        yield Note(
            kind="restarted",
            text="restarts",
            level=level,
            unit=unit,
            machine=machine,
            reason=reason + late,
            cause=cause,
        )
    if before is None or (now.active, now.sub) != (before.active, before.sub):
        note = _entered(now, before)
        summary = _summary(now) if is_first and now.restarts > len(restarted) else ""
        yield note._replace(unit=unit, machine=machine, reason=note.reason or summary)
    if _health(now) == "failing" != _health(before):
        yield Note(
            kind="health",
            text="health: failing",
            level=TROUBLE,
            unit=unit,
            machine=machine,
            reason=str(check_output(now)),
            cause="health",
        )
    elif _health(now) not in ("none", _health(before)):
        yield Note("health", f"health: {now.health}", ROUTINE if _health(before) == "none" else CHANGE, unit, machine)


def _new_runs(now: StateRecord, before: StateRecord | None, time: float) -> list[Run]:
    """The runs that have ended since the previous state; a claim lists none, and a new lease repeats them all."""
    if before is None:
        return [run for run in now.runs if run.ended > time - LATE_S]
    return [run for run in now.runs if run.ended > before.since and run not in before.runs]


def _is_claim(state: StateRecord) -> bool:
    """Whether a state is the one that a machine writes before it starts a unit for the first time under a lease."""
    return state.sub == "start-pre" and not state.runs and not state.restarts


def _restarts(now: StateRecord, before: StateRecord | None) -> int:
    """How often the supervisor has decided to start the unit again since the previous state."""
    if before is None:
        return int(now.sub == "auto-restart")
    begun, known = (state.restarts + (state.sub == "auto-restart") for state in (now, before))
    return max(begun - known, 0) if now.run_id == before.run_id else 0


def _summary(state: StateRecord) -> str:
    """All restarts of a unit: under a new lease, nothing tells which of them have an event already."""
    text = f"restarts so far: {state.restarts}"
    for run in state.runs[-1:]:
        text += f", the last at {utc(run.ended)}: {_why(run.result, run.exit, state, None)[0]}"
    return text


def _entered(now: StateRecord, before: StateRecord | None) -> Note:
    detail = "" if now.result == "success" else f": {now.result}"
    text = f"{now.active} ({now.sub}){detail}"
    if now.active != "failed":
        return Note(now.active, text, ROUTINE, reason=now.problem or "")
    reason, cause = _why(now.result, now.last_exit or "", now, before)
    return Note("failed", text + (f" ({now.last_exit})" if now.last_exit else ""), TROUBLE, reason=reason, cause=cause)


def _why(result: str, how: str, now: StateRecord, before: StateRecord | None) -> tuple[str, str]:
    """Why a run has ended, for people and for programs; ``how``: an exit status, or the name of a signal."""
    if result in _RESULTS:
        reason = _RESULTS[result]
    elif not how:
        reason = {"success": "ended", "signal": "killed"}.get(result, "one of its commands failed")
    elif how.startswith("exit"):
        reason = how
    else:
        reason = f"killed by {how} (core dumped)" if result == "core-dump" else f"killed by {how}"
    if now.problem:
        reason += f": {now.problem}"
    for state in (now, before):
        if state is not None and state.health == "none" and check_output(state):  # HealthOnFailure= has ended the run
            return f"its health check failed: {check_output(state)}", "health"
    if before is not None and _health(before) == "failing":
        reason += f", while its health check was failing: {check_output(before)}"
    return reason, result


def _health(state: StateRecord | None) -> str:
    """A unit that is starting is not expected to be healthy yet."""
    return "none" if state is None or state.starting else state.health


def of_rollout(unit: str, now: RolloutRecord | None, before: RolloutRecord | None) -> Iterator[Note]:
    """The phases of a rollout."""
    if now is not None and (before is None or now.phase != before.phase):
        text = f"rollout to {now.new[:8]} is {now.phase}" + (f": {now.reason}" if now.reason else "")
        level = TROUBLE if now.phase in (RolloutPhase.ROLLING_BACK, RolloutPhase.FAILED) else CHANGE
        yield Note("rollout", text, level, unit, reason=now.reason, cause=now.phase.value)


def of_restart(unit: str, now: RestartRecord | None, before: RestartRecord | None) -> Iterator[Note]:
    """The beginning and the failure of a rolling restart."""
    if now is not None and now.failure and not (before is not None and before.failure):
        yield Note("rollout", "rolling restart has failed", TROUBLE, unit, reason=now.failure, cause="failed")
    elif now is not None and before is None:
        yield Note("rollout", "rolling restart begins", CHANGE, unit, cause="request")


def of_timer(unit: str, now: TimerRecord | None, before: TimerRecord | None) -> Iterator[Note]:
    """A timer's elapses."""
    if now is not None and before is not None and now.fired != before.fired:
        yield Note("elapsed", "elapsed", ROUTINE, unit)
