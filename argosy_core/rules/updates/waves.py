"""Which machines may install a release now: canaries, then growing waves, until too many fail.  Pure.

Every machine derives this from the same records, so there is no controller that could fail.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import msgspec
from msgspec import Meta

from ..records import Record, ReleaseRollout, UpdateStatus
from ..records.updates import State
from ..wording import counted
from .release import Statement

#: How many machines must have finished before the share of failures is evaluated.
SHARE_FROM = 5
#: States in which a machine may be down for an update.
_AWAY = (State.DRAINING, State.REBOOTING, State.TRIAL)


class Plan(Record, frozen=True):
    """How a release is rolled out; shares in per cent of the machines."""

    canaries: Annotated[int, Meta(ge=0, le=1000)] = 1
    waves: tuple[Annotated[int, Meta(ge=1, le=100)], ...] = (10, 50, 100)
    #: seconds for which a wave must have run well before the next begins
    soak: Annotated[float, Meta(ge=0, le=30 * 86400)] = 60.0
    #: failures at which the rollout halts; and their share, once :data:`SHARE_FROM` machines have finished
    failures_max: Annotated[int, Meta(ge=1)] = 1
    failure_percent: Annotated[int, Meta(ge=1, le=100)] = 10


def plan(stored: Mapping[str, Any]) -> Plan:
    """Validate a plan; raises ``ValueError``."""
    made = msgspec.convert(stored, Plan)
    if list(made.waves) != sorted(set(made.waves)) or made.waves[-1:] != (100,):
        raise ValueError("waves must be increasing percentages that end with 100")
    return made


@dataclass(frozen=True, slots=True)
class Outcome:
    """How a release ended on one machine: ``""``, ``committed``, ``failed`` or ``seen``, and when (Unix time)."""

    result: str = ""
    at: float = 0.0
    name: str = ""  # of the machine
    reason: str = ""  # of a failure


@dataclass(frozen=True, slots=True)
class Verdict:
    """Machines that may install a release now; why the others wait; and why no other begins, if the rollout halted."""

    permitted: frozenset[str]
    reason: str
    halted: str = ""


def verdict_of(
    rollout: ReleaseRollout, target: Statement, updates: Mapping[str, UpdateStatus], alive: Collection[str], now: float
) -> Verdict:
    """The machines that may install a release now, given the results of its channel.

    ``updates`` and ``alive`` are by the ids of machines.  A machine that went down for the update and is not back
    is waited for.  A failure no longer counts once an operator has seen it and resumed the rollout.
    """
    try:
        how = plan(rollout.plan)
    except ValueError as error:
        why = f"the plan of the rollout is malformed: {error}"
        return Verdict(frozenset(), why, why)
    outcomes = {}
    for machine, status in updates.items():
        known = status.results.get(target.manifest)
        if known is not None:
            is_seen = known.result == "failed" and machine in rollout.seen
            outcomes[machine] = Outcome("seen" if is_seen else known.result, known.at, status.name, known.reason)
        elif machine in alive or status.state in _AWAY:
            is_done = status.sequence >= target.sequence and status.state not in (State.TRIAL, State.SETTLING)
            outcomes[machine] = Outcome("committed" if is_done else "", name=status.name)
    return verdict(how, target.version, outcomes, now, rollout.first)


def order(machines: Mapping[str, Outcome] | list[str], version: str) -> list[str]:
    """The order in which machines get a version: a different one for each version, the same on every machine."""
    return sorted(machines, key=lambda machine: hashlib.sha256(f"{version}\0{machine}".encode()).digest())


def verdict(how: Plan, version: str, machines: Mapping[str, Outcome], now: float, first: Sequence[str] = ()) -> Verdict:
    """A wave begins when all machines of the waves before have finished, and have run for a while."""
    failed = sorted(outcome.name or m for m, outcome in machines.items() if outcome.result == "failed")
    finished = [m for m, outcome in machines.items() if outcome.result]
    halted = ""
    if len(failed) >= how.failures_max:
        halted = f"{counted(len(failed), 'machine')} failed ({', '.join(failed[:5])}): no other machine begins"
    elif len(finished) >= SHARE_FROM and len(failed) * 100 > how.failure_percent * len(finished):
        share = f"{len(failed)} of {len(finished)} machines failed, which is more than {how.failure_percent} %"
        halted = f"{share}: no other machine begins"
    if halted:
        first_failure = min((one for one in machines.values() if one.result == "failed"), key=lambda one: one.at)
        if first_failure.reason:
            halted += f"; on {first_failure.name}, {first_failure.reason}"
        return Verdict(frozenset(), halted, halted)
    ordered = [machine for machine in dict.fromkeys([*first, *order(machines, version)]) if machine in machines]
    bounds = [min(how.canaries, len(ordered))] if how.canaries else []
    bounds += [max(1, -(-len(ordered) * share // 100)) for share in how.waves]
    begun = 0
    for number, bound in enumerate(bounds):
        if bound <= begun:
            continue
        wave = ordered[begun:bound]
        waiting = [machines[m].name or m for m in wave if not machines[m].result]
        newest = max((machines[m].at for m in wave if machines[m].result), default=0.0)
        name = "canaries" if how.canaries and number == 0 else f"wave to {bound} of {len(ordered)}"
        if waiting:
            return Verdict(frozenset(ordered[:bound]), f"{name}: waiting for {', '.join(waiting[:5])}")
        if bound < len(ordered) and now - newest < how.soak:
            return Verdict(frozenset(ordered[:bound]), f"{name} has finished and must run for {how.soak:g} s")
        begun = bound
    return Verdict(frozenset(ordered), "all machines may begin")
