"""Rounds of reboots and of the distribution's updates: whose turn it is, and when a round halts.  Pure.

One machine of the cluster has its turn at a time, whatever the groups and slots of the reboot lock allow.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from ..records import DistributionState, MachineRecord, Record, Turn
from . import restarts
from .fitness import regression
from .policy import Policy
from .versions import PACKAGES_MAX, platform_of

ROUND = b"/_argosy/reboot-round"  # RebootRound
#: Seconds that a machine has to return healthy from a reboot, and to install updates.
RETURN_S = 900.0
INSTALL_S = 3600.0
#: Seconds from the end of a round until the next may begin by itself.
REST_S = 3600.0
CANCEL = "argosy machine reboot --cancel"
#: The most packages that a round remembers for each platform.
_TESTED_MAX = 3 * PACKAGES_MAX


class Canary(Record, frozen=True):
    """The first machine of a platform that a round has updated, and the packages that have run on that platform."""

    machine: str
    packages: tuple[str, ...] = ()


class RebootRound(Record, frozen=True):
    """The current or last round; times in seconds since 1970."""

    number: int = 0
    left: tuple[str, ...] = ()  # ids of machines; it is the turn of the first
    installs: bool = False  # it is one of security updates, not an operator's
    has_canary: bool = False  # a machine has been updated
    canary: str = ""  # the last machine that has installed new versions, until it has run for the policy's ``soak``
    since: float = 0.0  # the end of the last turn
    failure: str = ""  # why it has halted
    is_canceled: bool = False
    canaries: dict[str, Canary] = {}  # by distribution and architecture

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
    quarantined: Collection[str] = ()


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
    return current, {machine: Turn(current.number, current.installs, allowed=_allowed(current, cluster))}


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
    if cluster.quarantined:  # A new round would bring the same packages to the next machine.
        return last
    is_due = {
        machine: bool(state.updates or state.needs_reboot)
        or restarts.is_due(state, cluster.turns.get(machine), cluster.policy)
        for machine, state in _managed(cluster).items()
    }
    if not any(is_due.values()):
        return last
    order = sorted(is_due, key=lambda one: (not is_due[one], cluster.machines[one].role != "agent", one))
    return RebootRound(last.number + 1, tuple(order), installs=True, since=cluster.now)


def _follow(current: RebootRound, turn: Turn, cluster: Cluster) -> RebootRound:
    machine = current.left[0]
    left = current.left[1:]
    name = cluster.machines[machine].name
    is_alive = machine in cluster.alive
    if turn.failure:
        return replace(current, failure=f"{name}: {turn.failure}")
    if turn.is_over:
        following = replace(current, left=left, since=cluster.now)
        if turn.untested:
            return _back_to_canary(following, machine, cluster)
        if current.installs and turn.before is not None:
            return _after_update(following, machine, turn, cluster)
        return following
    if turn.deadline and cluster.now > turn.deadline:
        why = f"has not finished in time: {turn.reason}" if is_alive else "has not returned"
        return replace(current, failure=f"{name} {why}")
    return current


def _canary_of(current: RebootRound, machine: str, cluster: Cluster) -> Canary | None:
    """Return the canary of a machine's platform, unless that has been removed."""
    canary = current.canaries.get(platform_of(cluster.machines[machine]))
    return canary if canary is not None and canary.machine in cluster.machines else None


def _allowed(current: RebootRound, cluster: Cluster) -> tuple[str, ...] | None:
    """Return what the next machine may install.  That includes what it has left to a canary that had no use for it."""
    machine = current.left[0]
    canary = _canary_of(current, machine, cluster)
    if canary is None or canary.machine == machine:
        return None
    last = cluster.turns.get(machine)
    return canary.packages + (last.untested if last is not None else ())


def _back_to_canary(current: RebootRound, machine: str, cluster: Cluster) -> RebootRound:
    """Begin a new round with the canary, because a machine has found versions that the canary has not run."""
    canary = _canary_of(current, machine, cluster)
    first = (canary.machine, machine) if canary is not None else (machine,)
    return replace(current, number=current.number + 1, left=tuple(dict.fromkeys(first + current.left)))


def _after_update(current: RebootRound, machine: str, turn: Turn, cluster: Cluster) -> RebootRound:
    """Let a machine soak if it is the first of its platform, or the first with one of its packages."""
    known = _canary_of(current, machine, cluster)
    if known is not None and set(turn.packages) <= set(known.packages):
        return current
    platform = platform_of(cluster.machines[machine])
    canary = known or Canary(machine)
    packages = tuple(dict.fromkeys(canary.packages + turn.packages))[-_TESTED_MAX:]
    left = current.left
    if known is not None and known.machine == machine:  # Those that have had their turn lack the new versions, too.
        peers = sorted(
            peer for peer in _managed(cluster) if peer != machine and platform_of(cluster.machines[peer]) == platform
        )
        left = tuple(dict.fromkeys((*left, *peers)))
    canaries = current.canaries | {platform: replace(canary, packages=packages)}
    return replace(current, left=left, has_canary=True, canary=machine if left else "", canaries=canaries)


def _managed(cluster: Cluster) -> dict[str, DistributionState]:
    """Return the systems of the live machines whose updates Argosy installs."""
    return {
        machine: record.distribution
        for machine, record in cluster.machines.items()
        if record.distribution is not None and record.distribution.is_managed and machine in cluster.alive
    }


def _judge_canary(current: RebootRound, cluster: Cluster) -> RebootRound:
    record = cluster.machines.get(current.canary)
    turn = cluster.turns.get(current.canary)
    if record is not None and turn is not None and turn.before is not None:
        why = regression(turn.before, record.problems, bool(record.engine_version), {})
        if why or current.canary not in cluster.alive:
            return replace(current, failure=f"the canary {record.name} has failed: {why or 'it is lost'}")
    return replace(current, canary="")
