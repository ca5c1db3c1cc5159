"""Rounds of reboots and of the distribution's updates: whose turn it is, and when a round halts.  Pure.

One machine of the cluster has its turn at a time, whatever the groups and slots of the reboot lock allow.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from ..records import MachineRecord, Record, Turn
from .fitness import regression
from .policy import Policy

ROUND = b"/_argosy/reboot-round"  # RebootRound
#: Seconds that a machine has to return healthy from a reboot, and to install updates.
RETURN_S, INSTALL_S = 900.0, 3600.0
#: Seconds from the end of a round until the next may begin by itself.
REST_S = 3600.0
CANCEL = "argosy machine reboot --cancel"


class RebootRound(Record, frozen=True):
    """The current or last round; times in seconds since 1970."""

    number: int = 0
    left: tuple[str, ...] = ()  # ids of machines; it is the turn of the first
    installs: bool = False  # it is one of security updates, not an operator's
    has_canary: bool = False  # a machine has been updated
    canary: str = ""  # that machine, until it has run for the policy's ``soak``
    since: float = 0.0  # the end of the last turn
    failure: str = ""  # why it has halted
    is_canceled: bool = False

    @property
    def subject(self) -> str:
        """What it is a round of."""
        return "security updates" if self.installs else "reboots"

    @property
    def state(self) -> str:
        """``running``, ``halted``, ``canceled`` or ``done``."""
        return "halted" if self.failure else "running" if self.left else "canceled" if self.is_canceled else "done"


class Cluster(NamedTuple):
    """What the leader knows, by the ids of machines."""

    machines: Mapping[str, MachineRecord]
    alive: Collection[str]
    turns: Mapping[str, Turn]
    policy: Policy
    now: float


def advance(current: RebootRound, cluster: Cluster) -> tuple[RebootRound, dict[str, Turn]]:
    """The next state of the round, and the turns to write."""
    open_turns = {machine: turn for machine, turn in cluster.turns.items() if not turn.is_over}
    for machine, turn in open_turns.items():
        if not turn.is_canceled and (turn.round != current.number or not current.left or current.failure):
            return current, {machine: replace(turn, is_canceled=True)}
    if not current.left:
        return _begin(current, cluster), {}
    if current.installs and not cluster.policy.security_updates:
        return canceled(current, cluster.now), {}
    if current.failure:
        return current, {}
    machine = current.left[0]
    if machine not in cluster.machines:
        return replace(current, left=current.left[1:]), {}
    if (own := cluster.turns.get(machine)) is not None and own.round == current.number:
        return _follow(current, own, cluster), {}
    if obstacle(current, cluster):
        return current, {}
    if current.canary:
        return _judge_canary(current, cluster), {}
    return current, {machine: Turn(current.number, current.installs)}


def canceled(current: RebootRound, now: float) -> RebootRound:
    """The round without further turns, and without its failure."""
    return replace(current, left=(), failure="", canary="", since=now, is_canceled=True)


def obstacle(current: RebootRound, cluster: Cluster) -> str:
    """Why the next machine does not get its turn yet."""
    for machine, turn in cluster.turns.items():
        is_busy = not turn.is_over and machine in cluster.alive and machine in cluster.machines
        if is_busy and machine != current.left[0]:
            return f"{cluster.machines[machine].name} has not finished: {turn.reason}"
    if current.canary in cluster.machines and cluster.now < current.since + cluster.policy.soak:
        return f"the canary {cluster.machines[current.canary].name} must run for {cluster.policy.soak:g} s"
    return ""


def _begin(last: RebootRound, cluster: Cluster) -> RebootRound:
    """All machines take part, since they look for updates at different times; those that know of some go first."""
    if not cluster.policy.security_updates or (last.number and cluster.now < last.since + REST_S):
        return last
    is_due = {
        machine: bool(state.updates or state.needs_reboot)
        for machine, record in cluster.machines.items()
        if (state := record.distribution) is not None and state.is_managed and machine in cluster.alive
    }
    if not any(is_due.values()):
        return last
    order = sorted(is_due, key=lambda one: (not is_due[one], cluster.machines[one].role != "agent", one))
    return RebootRound(last.number + 1, tuple(order), installs=True, since=cluster.now)


def _follow(current: RebootRound, turn: Turn, cluster: Cluster) -> RebootRound:
    machine, left = current.left[0], current.left[1:]
    name, is_alive = cluster.machines[machine].name, machine in cluster.alive
    if turn.failure:
        return replace(current, failure=f"{name}: {turn.failure}")
    if turn.is_over:
        if current.installs and turn.before is not None and not current.has_canary:
            current = replace(current, has_canary=True, canary=machine if left else "")
        return replace(current, left=left, since=cluster.now)
    if turn.deadline and cluster.now > turn.deadline:
        why = f"has not finished in time: {turn.reason}" if is_alive else "has not returned"
        return replace(current, failure=f"{name} {why}")
    return current


def _judge_canary(current: RebootRound, cluster: Cluster) -> RebootRound:
    record, turn = cluster.machines.get(current.canary), cluster.turns.get(current.canary)
    if record is not None and turn is not None and turn.before is not None:
        why = regression(turn.before, record.problems, bool(record.engine_version), {})
        if why or current.canary not in cluster.alive:
            return replace(current, failure=f"the canary {record.name} has failed: {why or 'it is lost'}")
    return replace(current, canary="")
