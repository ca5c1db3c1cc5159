"""Changes of the cluster's members, and whether this machine still is one.  A part of the Raft peer."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from argosy_core.store.raft import Config, NotLeaderError, ProposalDroppedError
from kernel.errors import ExpectedError
from kernel.mailbox import Promise
from kernel.system import System

from .messages import TIMED_OUT, ChangeConfig, ReplicaError, StillMember
from .reads import Reads
from .state import Replica, Runtime

#: Seconds that a change of members may take before the caller gets an error.
CHANGE_S = 5.0
#: Entries that a learner may lack when it is given a vote.
CAUGHT_UP_ENTRIES = 100
#: Seconds without a leader after which a member asks whether it was removed, and between two such requests.
ALONE_S = 3.0
#: The path of the actor that stops the units of a removed machine.
DEPARTURE = "departure"


class RemovedError(ExpectedError):
    """This machine was removed from its cluster, and must not serve."""

    def __init__(self, machine: str, index: int) -> None:
        where = f" (entry {index} of the log)" if index else ""
        super().__init__(
            f"this machine ({machine}) was removed from the cluster{where}; "
            "to use it again, move its data directory aside, and join it with a token"
        )
        self.index = index


@dataclass(frozen=True, slots=True)
class Rejected:
    """The voters no longer accept this machine."""

    error: Exception
    voters: tuple[str, ...]


def depart(system: System, error: Exception, voters: Iterable[str]) -> None:
    """End a host that the voters reject, with this error.  One that runs only the store ends at once."""
    rejected = Rejected(error, tuple(sorted(voters)))
    system.publish(rejected)
    departure = system.find(DEPARTURE)
    if departure is None or not departure.offer(rejected):
        system.fatal(error)


def changed(config: Config, message: ChangeConfig, caught_up: Callable[[str], bool]) -> Config:
    """The configuration after a change; raises :class:`ReplicaError` for one that cannot be made.

    ``add_learner`` adds a member without a vote, ``promote`` gives it one once it has caught up,
    ``replace`` does so and takes the vote of the voter that ``info`` names, ``demote`` takes a
    member's vote, ``renew`` does so for one that has lost its data, ``remove`` removes a member,
    ``update`` changes its name and addresses.  ``move_out`` gives the only vote to an external store, and
    ``move_in`` gives votes back to hosts: to the leader, ``member``, and to those that have caught up.
    """
    change = message.change
    member = message.member
    voters = config.voters
    learners = config.learners
    info = (*(entry for entry in config.info if entry[0] != member), (member, message.info))
    if change == "add_learner":
        return replace(config, learners=learners if member in voters else learners | {member}, info=info)
    if change == "update":
        if member not in config.everyone:
            raise ReplicaError("missing", f"no member has the id {member}")
        return replace(config, info=info)
    if change == "promote" and member not in learners:
        return config
    if change in ("promote", "replace"):
        instead_of = {message.info[0]} if change == "replace" else set()
        if member not in learners or not instead_of <= voters:
            raise ReplicaError("missing", f"{member} is not a learner, or {message.info[0]} is not a voter")
        if not caught_up(member):
            raise ReplicaError("not_caught_up", f"{member} has not caught up with the log yet")
        return replace(config, voters=voters - instead_of | {member}, learners=learners - {member} | instead_of)
    if change == "demote":
        if member not in voters or len(voters) == 1:
            raise ReplicaError("missing", f"{member} is not a voter, or is the only one")
        return replace(config, voters=voters - {member}, learners=learners | {member})
    if change == "move_out":
        if member not in learners or not caught_up(member):
            raise ReplicaError("not_caught_up", f"{member} has not caught up with the log yet")
        return replace(config, voters=frozenset({member}), learners=(voters | learners) - {member})
    if change == "move_in":
        ready = sorted(host for host in learners if caught_up(host))
        hosts = {member, *ready[: len(ready) // 2 * 2]}  # an odd number
        return replace(config, voters=frozenset(hosts), learners=learners - hosts)
    if change == "renew":
        if member not in config.everyone or voters == {member}:
            raise ReplicaError("missing", f"{member} is not a member, or is the only voter")
        return replace(config, voters=voters - {member}, learners=learners | {member}, info=info)
    if change == "remove":
        # its address stays known: until the joint configuration is left its vote may be needed
        return replace(config, voters=voters - {member}, learners=learners - {member})
    raise ReplicaError("config_change", f"unknown membership change {change!r}")


class _Change(NamedTuple):
    """A change of members under way."""

    index: int  # type: ignore[assignment]
    term: int
    promise: Promise
    deadline: float


class Membership:
    """Proposes membership changes on the leader, and detects that this machine was removed."""

    def __init__(self, replica: Replica, runtime: Runtime, reads: Reads) -> None:
        self._replica = replica
        self._runtime = runtime
        self._reads = reads
        self._changing: _Change | None = None
        self._led_at = 0.0  # when a leader was last known
        self._asked_at = 0.0

    async def change(self, message: ChangeConfig) -> bool:
        """Answer once the change is committed and the joint configuration left.  Leader only."""
        raft = self._replica.raft
        config = changed(raft.config, message, self._caught_up)
        if message.change == "renew":
            raft.forget_progress(message.member)
        if config == raft.config:
            return True
        try:
            index = raft.propose_config(config)
        except (ProposalDroppedError, NotLeaderError) as error:
            raise ReplicaError("config_busy", str(error)) from None
        self._runtime.kick()
        self._changing = _Change(index, raft.term, Promise(), self._runtime.now() + CHANGE_S)
        await self._changing.promise
        return True

    def _caught_up(self, member: str) -> bool:
        raft = self._replica.raft
        progress = raft.progress.get(member)
        if progress is None or not progress.active or not progress.match:
            return False  # it has not answered yet
        return progress.match + CAUGHT_UP_ENTRIES >= raft.log.commit

    def settle(self) -> None:
        """Answer the change under way if it is complete or has failed."""
        if self._changing is None:
            return
        raft = self._replica.raft
        index, term, promise, deadline = self._changing
        if not self._replica.leads or raft.term != term:
            promise.fail(ReplicaError(TIMED_OUT, "leadership was lost meanwhile; it may still happen"))
        elif raft.log.applied >= index and not raft.config.outgoing:
            promise.reply(True)
        elif self._runtime.now() > deadline:
            promise.fail(ReplicaError(TIMED_OUT, "no quorum in time; it may still happen"))
        else:
            return
        self._changing = None

    # -- removed members -------------------------------------------------------------------------

    def tick(self, now: float) -> None:
        """Find out from time to time why this peer hears no leader."""
        if self._replica.raft.hears_leader or not self._led_at:
            self._led_at = now
        elif now - self._led_at >= ALONE_S and now - self._asked_at >= ALONE_S:
            self._asked_at = now
            self._runtime.start_task(self._check_removal())

    async def _check_removal(self) -> None:
        """Stop this host if it was removed.

        The leader stops sending to a machine as soon as it removes it, so that machine never gets the
        entry which says so.
        """
        replica = self._replica
        machine = self._replica.machine
        others = sorted(replica.raft.config.hosts - {machine})
        answers = await self._runtime.ask_all(
            [(self._runtime.peer(voter), StillMember(machine)) for voter in others], ALONE_S
        )
        removed_at = max((answer for answer in answers if type(answer) is int), default=0)
        # a leader that removed itself has the entry which says so, or a snapshot of it
        if removed_at and (removed_at > replica.raft.config_index or machine not in replica.raft.config.everyone):
            depart(self._runtime.system, RemovedError(machine, removed_at), others)

    async def removed_at(self, member: str) -> int:
        """Index of the configuration that removed a member; 0 if it is one, or if that is unknown.

        Only a leader that a quorum still follows can say so.
        """
        raft = self._replica.raft
        if not self._replica.leads or member in raft.config.everyone:
            return 0
        term = raft.term
        await self._reads.confirmed(ALONE_S)
        is_certain = self._replica.leads and raft.term == term
        is_complete = raft.config_index <= raft.log.applied and not raft.config.outgoing
        return raft.config_index if is_certain and is_complete and member not in raft.config.everyone else 0
