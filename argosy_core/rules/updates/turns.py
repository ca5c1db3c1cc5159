"""What a machine does in its turn of a round.  Pure.

Windows, blockers, the lock and the drain are those of ``states.py``.  Updates are installed under the lock, and the
machine is drained only for a reboot or a disruptive update.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from ..records import DistributionState, Turn
from ..records.updates import State
from . import restarts, states
from .states import Decision, Facts, Step


@dataclass(frozen=True, slots=True)
class TurnFacts:
    """What a turn depends on besides :class:`Facts`."""

    turn: Turn
    system: DistributionState  # with only the updates that the turn has selected
    has_searched: bool  # lately, so that those are the ones that would be installed
    has_rebooted: bool
    regression: str
    fit_for: float  # seconds without one since the drain has ended


def decide(facts: Facts, own: TurnFacts) -> Decision:
    """The next step; a changed reason is reported first."""
    decision = _decide(facts, own)
    is_reported = decision.reason == own.turn.reason
    return decision if is_reported else replace(decision, step=Step.REPORT)


def has_drain_failed(facts: Facts) -> bool:
    """Return whether a drain that is called off fails the turn, instead of postponing it."""
    return facts.has_pull_failed or facts.drained_for > facts.drain_limit


def _decide(facts: Facts, own: TurnFacts) -> Decision:
    turn = own.turn
    system = own.system
    if own.has_rebooted or turn.is_canceled or turn.failure or turn.untested:
        return _ending(facts, own)
    may_install = turn.installs and not turn.is_installed
    if may_install and not own.has_searched:
        return Decision(State.DOWNLOADING, "looking for updates", Step.SEARCH)
    must_install = may_install and bool(system.updates)
    must_restart = not must_install and bool(restarts.in_place(system, turn))
    if turn.installs and not must_install and not must_restart and not system.needs_reboot:
        return _ending(facts, own)
    window = facts.window if turn.installs and not turn.ignores_windows else ""
    decision = states.decide(replace(facts, target=turn.purpose, staged=True, window=window))
    if decision.step is Step.GIVE_UP and facts.probing and not has_drain_failed(facts):
        # The reboot is postponed, but the packages are installed.
        if facts.draining and not facts.drained_by_operator:
            return Decision(State.SETTLING, "taking units again", Step.UNDRAIN)
        return _probing(facts)
    if not facts.token or decision.step is Step.GIVE_UP:
        return decision
    if turn.before is None:
        return Decision(State.WAIT_LOCK, "has the lock", Step.BEGIN)
    if must_install and (not system.is_disruptive or decision.state is State.REBOOTING):
        return Decision(State.VERIFYING, "installing updates", Step.INSTALL)
    if must_restart and not (facts.draining and system.needs_reboot):
        return Decision(State.VERIFYING, "restarting what runs replaced files", Step.RESTART)
    return replace(decision, reason="rebooting") if decision.step is Step.REBOOT else decision


def _probing(facts: Facts) -> Decision:
    """An unhealthy machine cannot be probed, so it waits with the lock."""
    if facts.unwell:
        return Decision(State.SETTLING, f"checking: {facts.unwell}")
    return states.probe_or_quarantine(facts)


def _ending(facts: Facts, own: TurnFacts) -> Decision:
    """The machine must be healthy before units return, and they must be before it releases the lock."""
    is_checked = own.turn.before is not None and not own.turn.is_canceled
    if facts.lock:
        return Decision(State.SETTLING, "leaving the queue of the lock", Step.LEAVE_QUEUE)
    is_draining = facts.draining and not facts.drained_by_operator
    is_called_off = not own.has_rebooted and (own.turn.is_canceled or bool(own.turn.failure))
    if facts.probing:
        # Units that run nowhere else, or that the drain has stopped in vain, do not wait for the probes.
        if is_draining and (is_called_off or (own.turn.has_stopped_units and not facts.unwell)):
            return Decision(State.SETTLING, "taking units again", Step.UNDRAIN)
        return _probing(facts)
    if is_checked and (why := facts.unwell or own.regression):
        return Decision(State.SETTLING, f"checking: {why}")
    if is_draining:
        return Decision(State.SETTLING, "taking units again", Step.UNDRAIN)
    if is_checked and min(own.fit_for, facts.well_for) < facts.commit_after:
        return Decision(State.SETTLING, f"checking that it stays healthy for {facts.commit_after:g} s")
    return Decision(State.SETTLING, "done", Step.FINISH)
