"""The inputs and outputs of the Raft core in ``argosy_core/store/raft.py``, other than messages."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final, NamedTuple

from kernel.errors import ExpectedError

from .messages import Kind, Message
from .raftlog import Entry

#: The id of a voter that is not a host but a store outside the cluster; see ``argosy_core/store/external.py``.
EXTERNAL: Final = "etcd"


class Role(IntEnum):
    """The state of a peer."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


def message_from_wire(fields: list[Any]) -> Message:
    """A message of another peer; raises ``ValueError`` or ``TypeError`` if it is malformed."""
    kind, frm, to, term, index, log_term, commit, entries, reject, hint, context = fields
    numbers = [kind, term, index, log_term, commit, hint, context]
    texts_fit = type(frm) is str and type(to) is str and type(reject) is bool
    if not texts_fit or not all(type(n) is int and n >= 0 for n in numbers):
        raise ValueError("a field has a wrong type")
    whole: list[tuple[int, int, bytes]] = []
    for entry in entries:
        entry_term, entry_kind, data = entry
        if type(entry_term) is not int or type(entry_kind) is not int or type(data) is not bytes:
            raise ValueError("an entry has a wrong type")
        if entry_term < 0 or not 0 <= entry_kind <= 255:
            raise ValueError("an entry has a term or kind that no log can hold")
        whole.append((entry_term, entry_kind, data))
    return Message(kind, frm, to, term, index, log_term, commit, tuple(whole), reject, hint, context)


def supersedes(later: Message, earlier: Message) -> bool:
    """Whether the later of two messages that wait for one sync makes the earlier one redundant."""
    if later == earlier:
        return True
    acknowledged = later.kind == earlier.kind == Kind.APPEND_REPLY and not later.reject and not earlier.reject
    return acknowledged and (later.to, later.term) == (earlier.to, earlier.term) and later.index >= earlier.index


class NotLeaderError(ExpectedError):
    """Only the leader accepts proposals; ``leader`` is its id, or empty."""

    def __init__(self, leader: str) -> None:
        super().__init__(f"not the leader; the leader is {leader or 'unknown'}")
        self.leader = leader


class ProposalDroppedError(ExpectedError):
    """The proposal was not appended, so it will never be applied."""


def _held_by_majority(voters: frozenset[str], match: dict[str, int]) -> int:
    return sorted([match.get(voter, 0) for voter in voters])[(len(voters) - 1) // 2]


@dataclass(frozen=True, slots=True)
class Config:
    """The members of the cluster.  ``outgoing`` is non-empty only in a joint configuration (4.3)."""

    voters: frozenset[str]
    learners: frozenset[str] = frozenset()
    outgoing: frozenset[str] = frozenset()
    #: name, transport address and client URL of each member, by id
    info: tuple[tuple[str, tuple[str, str, str]], ...] = ()

    @property
    def everyone(self) -> frozenset[str]:
        """All members that receive the log."""
        return self.voters | self.learners | self.outgoing

    @property
    def hosts(self) -> frozenset[str]:
        """Hosts that may lead: the voters, or every replica if an external store votes."""
        if EXTERNAL not in self.voters:
            return self.voters
        return (self.voters | self.learners | self.outgoing) - {EXTERNAL}

    def may_lead(self, member: str) -> bool:
        """Whether a member may stand for election."""
        return member in self.hosts or (member in self.outgoing and member != EXTERNAL)

    def has_quorum(self, ids: Iterable[str]) -> bool:
        """Whether ``ids`` hold a majority of the voters (of both sets, if joint)."""
        members = set(ids)

        def majority(voters: frozenset[str]) -> bool:
            return not voters or len(members & voters) > len(voters) // 2

        return majority(self.voters) and majority(self.outgoing)

    def committed(self, match: dict[str, int]) -> int:
        """The highest index that a quorum has (both majorities, if joint)."""
        point = _held_by_majority(self.voters, match)
        return min(point, _held_by_majority(self.outgoing, match)) if self.outgoing else point

    def dump(self) -> list[object]:
        """A plain form for entries and snapshots."""
        return [
            sorted(self.voters),
            sorted(self.learners),
            sorted(self.outgoing),
            [[member, list(fields)] for member, fields in self.info],
        ]

    @classmethod
    def load(cls, plain: list) -> Config:  # type: ignore[type-arg]
        """The reverse of :meth:`dump`."""
        voters, learners, outgoing, info = plain
        return cls(
            frozenset(voters),
            frozenset(learners),
            frozenset(outgoing),
            tuple((member, (f[0], f[1], f[2])) for member, f in info),
        )


@dataclass(frozen=True, slots=True)
class Settings:
    """Limits and timing, in ticks and bytes; checked by :meth:`validate`."""

    #: ticks between heartbeats; lower finds a dead peer sooner and costs messages
    heartbeat_ticks: int = 2
    #: ticks without a leader before an election, drawn from [1x, 2x)
    election_ticks: int = 12
    #: ticks before an election once the link to the leader is lost: 1 for the first voter, up to this
    lost_link_ticks: int = 4
    #: bytes of entries in one append message
    append_bytes_max: int = 512 * 1024
    #: append messages in flight to one follower; more helps on long links, fewer batches better
    inflight_appends_max: int = 2
    #: bytes of entries appended and not yet committed; beyond it proposals are dropped
    uncommitted_bytes_max: int = 64 * 1024 * 1024
    #: bytes of entries that a follower may have and not acknowledge, because its disk is slow or full
    unsynced_bytes_max: int = 16 * 1024 * 1024
    #: bytes of committed entries handed out in one Ready
    apply_bytes_max: int = 4 * 1024 * 1024

    def validate(self) -> None:
        """Raise ``ValueError`` if the values are inconsistent."""
        if self.heartbeat_ticks < 1:
            raise ValueError("heartbeat_ticks must be at least 1")
        if self.election_ticks < 5 * self.heartbeat_ticks:
            raise ValueError("election_ticks must be at least 5 times heartbeat_ticks")
        if self.lost_link_ticks < 1:
            raise ValueError("lost_link_ticks must be at least 1")
        if self.inflight_appends_max < 1 or self.append_bytes_max < 1:
            raise ValueError("inflight_appends_max and append_bytes_max must be at least 1")


class HardState(NamedTuple):
    """What must be on disk before any promise made in this term leaves the host."""

    term: int
    vote: str


class Ready:
    """What the actor must do now; ``argosy_core/store/raft.py`` gives the order."""

    def __init__(
        self, messages: list[Message], after_sync: list[Message], reads: list[tuple[int, int]], snapshots: list[str]
    ) -> None:
        self.hard_state: HardState | None = None
        self.first_index = 0
        self.entries: list[Entry] = []
        self.messages = messages
        self.after_sync = after_sync
        self.committed: list[tuple[int, Entry]] = []
        #: (context, index) of reads that may be served once the index is applied
        self.reads = reads
        #: followers that need a snapshot
        self.snapshots = snapshots

    @property
    def must_sync(self) -> bool:
        """Whether there is anything to write."""
        return self.hard_state is not None or bool(self.entries)
