"""Rounds of reboots and of the distribution's updates: whose turn it is, and when a round halts.  Pure.

One machine of the cluster has its turn at a time, whatever the groups and slots of the reboot lock allow.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from ..records import DistributionState, Fitness, MachineRecord, Record, Turn
from . import restarts
from . import soak as soaking
from .fitness import regression
from .policy import Policy
from .soak import MachineSighting, ServiceSighting, Soak
from .versions import INSTALLED_MAX, named, platform_of

ROUND = b"/_argosy/reboot-round"  # RebootRound
#: Seconds that a machine has to return healthy from a reboot, and to install updates.
RETURN_S = 900.0
INSTALL_S = 3600.0
#: Seconds beyond its deadline in which a machine whose probes fail gives its own verdict.
VERDICT_S = 240.0
#: Seconds from the end of a round until the next begins, unless the round was done and there are newer versions.
REST_S = 3600.0
CANCEL = "argosy machine reboot --cancel"
#: The most packages that a round remembers for each platform.
TESTED_MAX = INSTALLED_MAX + 1


class Canary(Record, frozen=True):
    """The first machine of a platform that a round has updated, and the packages that have run on that platform."""

    machine: str
    packages: tuple[str, ...] = ()
    before: Fitness | None = None  # what worked before the update, which the turn of a later reboot would forget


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
    again: tuple[str, ...] = ()  # those of ``left`` that have had a turn in it, and get another
    #: The machines that have a turn during the soak, each with the versions for which no canary has had a use.
    early: dict[str, tuple[str, ...]] = {}
    earlier: dict[str, Canary] = {}  # those of the last round, if that has ended while machines waited for work
    urgent_until: int = 0  # the last round that ignores the windows
    is_forced: bool = False  # its machines get no second test
    interrupted: RebootRound | None = None  # the round of updates that continues after this one of reboots
    soak: Soak = Soak()
    #: When the last soak was due to end that had to start again, in this round or an earlier one.
    delayed_until: float = 0.0
    #: Since when the round has waited for a lost machine.
    stalled_since: float = 0.0

    @property
    def subject(self) -> str:
        """What it is a round of."""
        return "security updates" if self.installs else "reboots"

    @property
    def state(self) -> str:
        """``running``, ``halted``, ``canceled`` or ``done``."""
        return "halted" if self.failure else "running" if self.left else "canceled" if self.is_canceled else "done"

    @property
    def canary_machines(self) -> set[str]:
        """The machines that run versions which are soaking."""
        return {self.canary, *(canary.machine for canary in self.canaries.values())} if self.canary else set()

    def present_turn(self, turns: Mapping[str, Turn]) -> Turn | None:
        """Return the turn of the first machine that is left, if it has been given."""
        turn = turns.get(self.left[0]) if self.left and self.left[0] not in self.again else None
        return turn if turn is not None and turn.round == self.number else None


class Cluster(NamedTuple):
    """What the leader knows, by the ids of machines."""

    machines: Mapping[str, MachineRecord]
    alive: Collection[str]
    turns: Mapping[str, Turn]
    policy: Policy
    now: float
    quarantined: Collection[str] = ()
    waiting: Collection[str] = ()  # those whose drain has waited for work for a while
    #: The last revision in which the orders of a machine have changed.
    revision: int = 0
    #: The services that the soak has to judge. It is None if they are not known.
    services: Mapping[str, ServiceSighting] | None = {}


def advance(current: RebootRound, cluster: Cluster) -> tuple[RebootRound, dict[str, Turn]]:
    """The next state of the round, and the turns to write."""
    open_turns = {machine: turn for machine, turn in cluster.turns.items() if not turn.is_over}
    for machine, turn in open_turns.items():
        if not turn.is_canceled and (turn.round != current.number or not current.left or current.failure):
            return current, {machine: replace(turn, is_canceled=True)}
    if not current.left:
        return _begin(current, cluster)
    if current.installs and not cluster.policy.security_updates:
        return canceled(current, cluster.now), {}
    machine = current.left[0]
    own = current.present_turn(cluster.turns)
    if current.failure:
        has_recovered = own is not None and own.has_succeeded and not cluster.quarantined
        return replace(current, failure="") if has_recovered else current, {}
    if machine not in cluster.machines:
        return replace(current, left=current.left[1:]), {}
    if (own is None or not (own.is_installed or own.is_over)) and (why := _downgrade(current, cluster)):
        return replace(current, canary="", failure=why), {}
    if current.canary and (own is None or own.before is None):
        observed = _watch_canaries(current, cluster)
        if observed != current:
            return observed, {}
    if current.installs and machine not in cluster.alive and not (own is not None and (own.deadline or own.is_over)):
        return _without_lost(current, own, cluster)
    if current.stalled_since:
        return replace(current, stalled_since=0.0), {}
    if own is not None:
        if current.number <= current.urgent_until and not own.ignores_windows and not own.is_over:
            return current, {machine: replace(own, ignores_windows=True)}
        return _follow(current, own, cluster), {}
    if obstacle(current, cluster):
        return current, {}
    if current.canary and machine not in current.early:
        return replace(current, canary="", early={}, since=cluster.now, soak=Soak(excused=current.soak.excused)), {}
    return replace(current, again=_without(current.again, machine)), {machine: _next_turn(current, cluster)}


def canceled(current: RebootRound, now: float) -> RebootRound:
    """The round without further turns, and without its failure."""
    return replace(current, left=(), failure="", canary="", since=now, is_canceled=True, urgent_until=0)


def obstacle(current: RebootRound, cluster: Cluster) -> str:
    """Why the next machine does not get its turn yet."""
    for machine, turn in cluster.turns.items():
        is_busy = not turn.is_over and machine in cluster.alive and machine in cluster.machines
        if is_busy and (machine != current.left[0] or machine in current.again):
            return f"{cluster.machines[machine].name} has not finished: {turn.reason}"
    if _awaits_soak(current, current.left[0], cluster):
        again = f" again, because {current.soak.incident}" if current.soak.incident else ""
        return f"the canary {cluster.machines[current.canary].name} must run for {cluster.policy.soak:g} s{again}"
    if not current.canary or current.left[0] in current.early:
        return ""
    if cluster.services is None:
        return "the services of the canary have not been examined yet"
    return soaking.awaited(current.soak, _sight_canaries(current, cluster)) or _closed(current, cluster)


def _closed(current: RebootRound, cluster: Cluster) -> str:
    """Return why the round must wait for a window, or an empty string."""
    return "" if current.number <= current.urgent_until else cluster.policy.closed(cluster.now)


def _awaits_soak(current: RebootRound, machine: str, cluster: Cluster) -> bool:
    is_soaking = current.canary in cluster.machines and cluster.now < current.since + cluster.policy.soak
    return is_soaking and machine not in current.early


# -- the beginning of a round ---------------------------------------------------------------------------


def next_round_at(last: RebootRound, cluster: Cluster) -> float | None:
    """Return when a round of security updates follows one that has ended, or None if none is due."""
    if not cluster.policy.security_updates or cluster.quarantined:  # It would bring the same packages to the next one.
        return None
    if last.interrupted is not None or last.number < last.urgent_until:
        return last.since if _managed(cluster) else None
    due = _due(cluster)
    if not due:
        return None
    is_done = last.installs and not last.is_canceled
    is_prompt = not last.number or (is_done and any(_has_newer(last, machine, cluster) for machine in due))
    return last.since + (0.0 if is_prompt else REST_S)


def hurried(current: RebootRound) -> RebootRound:
    """Let the pending updates ignore the windows. Those that a canary has missed need the next round too."""
    takes_all = bool(current.left) and current.installs and not current.has_canary
    return replace(current, urgent_until=current.number + (not takes_all))


def of_reboots(last: RebootRound, machines: Iterable[str], cluster: Cluster, *, is_forced: bool) -> RebootRound:
    """Return a round that a person has ordered. Forcing machines that were skipped completes their updates."""
    left = tuple(machines)
    turns = [cluster.turns.get(machine) for machine in left]
    were_skipped = all(turn is not None and turn.skipped for turn in turns)
    installs = is_forced and were_skipped and cluster.policy.security_updates
    return RebootRound(
        number=last.number + 1,
        left=left,
        installs=installs,
        since=cluster.now,
        urgent_until=last.number + 1 if installs else 0,
        is_forced=is_forced,
        delayed_until=last.delayed_until,
        interrupted=last if last.left and last.has_canary else last.interrupted,
    )


def _begin(last: RebootRound, cluster: Cluster) -> tuple[RebootRound, dict[str, Turn]]:
    begins_at = next_round_at(last, cluster)
    if begins_at is None or cluster.now < begins_at:
        return last, {}
    if last.interrupted is None:
        return _new_round(last, cluster), {}
    number = last.number + 1
    resumed = replace(last.interrupted, number=number, again=(), urgent_until=last.urgent_until)
    # The second test knows the updated machines by the round of their turns.
    canaries = {canary.machine for canary in resumed.canaries.values()}.intersection(cluster.turns)
    return resumed, {machine: replace(cluster.turns[machine], round=number) for machine in canaries - set(resumed.left)}


def _new_round(last: RebootRound, cluster: Cluster) -> RebootRound:
    """All machines take part, since they look for updates at different times; those that know of some go first."""
    due = _due(cluster)
    order = sorted(_managed(cluster), key=lambda one: (one not in due, cluster.machines[one].role != "agent", one))
    following = RebootRound(last.number + 1, tuple(order), installs=True, since=cluster.now)
    return replace(following, urgent_until=last.urgent_until, delayed_until=last.delayed_until)


def _due(cluster: Cluster) -> set[str]:
    """Return the machines that are a reason for a round. One that was skipped is not: each try may stop its service."""
    due = set()
    for machine, system in _managed(cluster).items():
        last = cluster.turns.get(machine)
        has_need = system.updates or system.needs_reboot or restarts.is_due(system, last, cluster.policy)
        if has_need and not (last is not None and last.skipped):
            due.add(machine)
    return due


def _has_newer(current: RebootRound, machine: str, cluster: Cluster) -> bool:
    """Return whether a machine knows of a version that the round has not offered."""
    system = cluster.machines[machine].distribution
    canary = _canary_of(current, machine, cluster)
    pending = named(system.packages).values() if system is not None else ()
    return not set(pending) <= set(canary.packages if canary is not None else ())


# -- machines that wait for work ------------------------------------------------------------------------


def substitutes(current: RebootRound, cluster: Cluster) -> list[str]:
    """Return the machines that could use the turn of one that waits for work or for a voter, the best first."""
    own = current.present_turn(cluster.turns)
    if not current.installs or current.failure or own is None or own.is_canceled or own.failure or own.deadline:
        return []
    indispensable = _indispensable(cluster)
    is_locked_out = current.left[0] in indispensable and own.before is None
    if not (is_locked_out or current.left[0] in cluster.waiting) or current.is_forced:
        return []
    due = _due(cluster) - indispensable
    found = [one for one in current.left[1:] if one in due and not _awaits_soak(current, one, cluster)]
    if not current.canary:
        found += sorted(one for one in due.difference(current.left) if _has_newer(current, one, cluster))
    return found


def _indispensable(cluster: Cluster) -> set[str]:
    """Return the voters that get no reboot lock, because another one is off and the quorum needs all the rest."""
    voters = {machine for machine, record in cluster.machines.items() if record.role != "agent"}
    live = voters.intersection(cluster.alive)
    return live if live != voters and len(live) - 1 <= len(voters) // 2 else set()


def give_way(current: RebootRound, substitute: str, cluster: Cluster) -> tuple[RebootRound, dict[str, Turn]]:
    """Cancel the present turn in favor of a substitute. If that has had its turn, the next round begins."""
    machine = current.left[0]
    turns = {machine: replace(cluster.turns[machine], is_canceled=True)}
    if substitute in current.left:
        left = (substitute, *_without(current.left, substitute))
        return replace(current, left=left, again=(*current.again, machine)), turns
    early: dict[str, tuple[str, ...]] = dict.fromkeys(current.left, ())
    return replace(_new_round(current, cluster), early=early, earlier=current.canaries), turns


# -- machines that are off ------------------------------------------------------------------------------


def _without_lost(current: RebootRound, own: Turn | None, cluster: Cluster) -> tuple[RebootRound, dict[str, Turn]]:
    """Let the live machines go before a lost one. It is left out in the end, unless it was lost during its turn."""
    machine = current.left[0]
    has_begun = own is not None and own.before is not None
    if own is not None and not has_begun:
        return replace(current, again=(*current.again, machine)), {machine: replace(own, is_canceled=True)}
    if not has_begun and any(other in cluster.alive for other in current.left):
        return replace(current, left=tuple(sorted(current.left, key=lambda one: one not in cluster.alive))), {}
    if not current.stalled_since:
        return replace(current, stalled_since=cluster.now), {}
    if cluster.now < current.stalled_since + RETURN_S:
        return current, {}
    if has_begun:
        return replace(current, failure=f"{cluster.machines[machine].name} has not returned"), {}
    return replace(current, left=(), again=(), early={}, canary="", since=cluster.now, stalled_since=0.0), {}


# -- turns ----------------------------------------------------------------------------------------------


def _next_turn(current: RebootRound, cluster: Cluster) -> Turn:
    machine = current.left[0]
    turn = Turn(
        round=current.number,
        installs=current.installs,
        allowed=_allowed(current, cluster),
        ignores_windows=current.number <= current.urgent_until,
        is_forced=current.is_forced,
        excused=current.soak.excused,
    )
    last = cluster.turns.get(machine)
    if current.installs and last is not None and last.is_canceled and not (last.failure or last.boot_id):
        return replace(turn, packages=last.packages, way_back=last.way_back)  # They have yet to meet a reboot.
    if current.interrupted is not None and last is not None and last.round == current.interrupted.number:
        return replace(turn, way_back=last.way_back)
    return turn


def _allowed(current: RebootRound, cluster: Cluster) -> tuple[str, ...] | None:
    """Return what the next machine may install, or None if it is the canary."""
    machine = current.left[0]
    if current.is_forced:
        return cluster.turns[machine].allowed if current.installs else None
    canary = _canary_of(current, machine, cluster)
    if canary is None or canary.machine == machine:
        return None
    earlier = current.earlier.get(platform_of(cluster.machines[machine]), Canary(""))
    return earlier.packages + current.early.get(machine, canary.packages)


def _follow(current: RebootRound, turn: Turn, cluster: Cluster) -> RebootRound:
    machine = current.left[0]
    name = cluster.machines[machine].name
    is_alive = machine in cluster.alive
    if turn.failure:
        return replace(current, failure=f"{name}: {turn.failure}")
    if turn.is_over:
        following = _after_turn(current, turn, cluster)
        return replace(following, left=tuple(sorted(following.left, key=lambda one: one not in following.early)))
    if turn.deadline and cluster.now > turn.deadline + (VERDICT_S if turn.failing and is_alive else 0.0):
        why = f"has not finished in time: {turn.reason}" if is_alive else "has not returned"
        return replace(current, failure=f"{name} {why}")
    return current


def _after_turn(current: RebootRound, turn: Turn, cluster: Cluster) -> RebootRound:
    machine = current.left[0]
    following = replace(
        current,
        left=current.left[1:],
        since=current.since if current.canary else cluster.now,
        early={other: packages for other, packages in current.early.items() if other != machine},
    )
    if not current.installs or current.is_forced or turn.is_canceled:
        return following
    if turn.allowed is None:
        return _after_canary(following, machine, turn, cluster) if turn.before is not None else following
    if machine not in current.early:
        return following
    own = () if turn.untested else current.early[machine]  # Such a turn has installed nothing.
    following = replace(_offering(following, machine, own, cluster), left=current.left, again=(*current.again, machine))
    return _begin_soak(following, machine, cluster) if set(own) & set(turn.packages) else following


# -- canaries -------------------------------------------------------------------------------------------


def _canary_of(current: RebootRound, machine: str, cluster: Cluster) -> Canary | None:
    """Return the canary of a machine's platform, unless that has been removed."""
    canary = current.canaries.get(platform_of(cluster.machines[machine]))
    return canary if canary is not None and canary.machine in cluster.machines else None


def _offering(current: RebootRound, machine: str, packages: tuple[str, ...], cluster: Cluster) -> RebootRound:
    """Add versions to those that the machines of a platform get after the soak."""
    canary = _canary_of(current, machine, cluster) or Canary(machine, before=cluster.turns[machine].before)
    canary = replace(canary, packages=tuple(dict.fromkeys(canary.packages + packages))[-TESTED_MAX:])
    return replace(current, canaries=current.canaries | {platform_of(cluster.machines[machine]): canary})


def _after_canary(current: RebootRound, machine: str, turn: Turn, cluster: Cluster) -> RebootRound:
    """Begin the soak. The first machine that needs a package which no canary has run soaks at the same time."""
    current = _offering(current, machine, turn.packages, cluster)
    covered = {platform: set(named(canary.packages)) for platform, canary in current.canaries.items()}
    systems = _managed(cluster)
    early = dict(current.early)
    for other in filter(systems.__contains__, current.left):
        known = covered.setdefault(platform_of(cluster.machines[other]), set())
        pending = named(systems[other].packages)
        if own := tuple(entry for package, entry in pending.items() if package not in known):
            early[other] = own
            known.update(pending)
    return _begin_soak(replace(current, has_canary=True, early=early), machine if current.left else "", cluster)


def _begin_soak(current: RebootRound, canary: str, cluster: Cluster) -> RebootRound:
    soak = current.soak if current.canary else Soak(cluster.revision)
    return replace(current, canary=canary, since=cluster.now, soak=soak)


def _sight_canaries(current: RebootRound, cluster: Cluster) -> dict[str, MachineSighting]:
    baselines = {canary.machine: canary.before for canary in current.canaries.values()}
    found = {}
    for machine in current.canary_machines.intersection(cluster.machines):
        record = cluster.machines[machine]
        turn = cluster.turns.get(machine)
        before = baselines.get(machine) or (turn.before if turn is not None else None)
        worse = regression(before, record.problems, bool(record.engine_version), {}) if before is not None else ""
        boot_id = record.distribution.boot_id if record.distribution is not None else ""
        left_boot = turn.boot_id if turn is not None else ""
        is_rebooted = record.shuts_down or (bool(left_boot) and left_boot in (boot_id, current.soak.boots.get(machine)))
        ailment = worse if machine in cluster.alive else "it is lost"
        found[machine] = MachineSighting(record.name, boot_id, is_rebooted, ailment)
    return found


def _watch_canaries(current: RebootRound, cluster: Cluster) -> RebootRound:
    """Follow the canaries until another machine gets their versions. The soak may start again, or the round halt."""
    if cluster.services is None:
        return current
    soak = current.soak if current.soak.revision else replace(current.soak, revision=cluster.revision)
    is_due = cluster.now >= current.since + cluster.policy.soak and not _closed(current, cluster)
    verdict = soaking.observe(soak, _sight_canaries(current, cluster), cluster.services, is_due, cluster.now)
    if verdict.failure and verdict.canary in cluster.machines:
        failure = f"the canary {cluster.machines[verdict.canary].name} has failed: {verdict.failure}"
        return replace(current, canary=verdict.canary, failure=failure, again=(*current.again, current.left[0]))
    if verdict.soak.restarted_at != soak.restarted_at:
        current = replace(current, since=cluster.now, delayed_until=cluster.now + cluster.policy.soak)
    return replace(current, soak=verdict.soak)


def _downgrade(current: RebootRound, cluster: Cluster) -> str:
    """Return a failure if somebody has taken one of the round's versions off a canary, or an empty string."""
    canaries = (*current.canaries.values(), *current.earlier.values())
    offered = {entry for canary in canaries for entry in canary.packages}
    for machine in sorted({current.canary, *(canary.machine for canary in canaries)}.intersection(cluster.machines)):
        record = cluster.machines[machine]
        if record.distribution is not None and (undone := offered.intersection(record.distribution.undone)):
            why = f"{min(undone)} was downgraded on the canary {record.name}"
            return f"{why}; the next round installs it wherever it is not on hold"
    return ""


def _without(machines: tuple[str, ...], machine: str) -> tuple[str, ...]:
    return tuple(other for other in machines if other != machine)


def _managed(cluster: Cluster) -> dict[str, DistributionState]:
    """Return the systems of the live machines whose updates Argosy installs."""
    return {
        machine: record.distribution
        for machine, record in cluster.machines.items()
        if record.distribution is not None and record.distribution.is_managed and machine in cluster.alive
    }
