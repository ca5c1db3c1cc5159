"""The messages of the Raft peer, through which other actors use the store.

Commands are built with the constructors in ``argosy_core/store/commands.py``.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple

from msgspec import Struct

from argosy_core.rules.records import Record
from argosy_core.store.messages import Message
from argosy_core.store.protocol import message_from_wire
from argosy_core.store.store import Event
from kernel.errors import CodedError
from transport.codec import register_type, wire


class ReplicaError(CodedError):
    """The Raft peer could not do it; ``code`` is one of the constants below."""


NO_LEADER = "no_leader"  # certainly not done
TIMED_OUT = "timeout"  # done or not: unknown
TOO_LARGE = "too_large"  # certainly not done
OVERLOADED = "overloaded"  # certainly not done
NO_SPACE = "no_space"  # certainly not done
CORRUPT = "corrupt"  # certainly not done
BUSY = "busy"  # certainly not done; the agent stays with its voter, and tries again
WATCH_REFUSED = "watch_refused"  # by the voter of an agent

#: Seconds for which an agent waits for a voter to accept a watch.
WATCH_S = 60.0
#: Seconds to wait for a read or a write whose deadline is left to the Raft peer or the agent, which keep a shorter one.
PEER_S = 40.0


class Propose(Struct, frozen=True):
    """Ask: commit a command and answer with its result, as applied on this peer."""

    command: list[Any]
    timeout: float = 5.0
    #: refused unless this peer leads in this term (a scheduler's write); 0 for any
    term: int = 0
    #: it comes from a client and makes the store grow: refused above the quota
    bounded: bool = False
    #: it does not depend on what this peer's store contains: accepted in quarantine, too
    blind: bool = False


class Range(Struct, frozen=True):
    """Ask: keys of the store; see ``Store.range``.  Answer: ``(revision, items)``."""

    key: bytes
    end: bytes | None = None
    revision: int = 0
    limit: int = 0
    linearizable: bool = False


class WatchProgress(Struct, frozen=True):
    """Ask: the revision up to which the events of a watch were sent; 0 if it has ended."""

    watch: int


class WatchesProgress(Struct, frozen=True):
    """Ask: as :class:`WatchProgress`, for each of these watches."""

    watches: list[int]


class Query(Struct, frozen=True):
    """Ask: call ``function(store)`` on this peer's state and answer what it returns."""

    function: Any
    linearizable: bool = False
    timeout: float = 5.0


@dataclass(frozen=True, slots=True)
class Watch:
    """Ask: events of a range from ``start`` (0: from now).  Answer: :class:`Watching`.

    Events come to ``subscriber`` as :class:`Watched`.
    """

    key: bytes
    end: bytes | None
    start: int
    subscriber: Any
    #: bytes of past events delivered at a time; if there are more the answer's ``watch`` is 0, and the
    #: subscriber asks again after the last one.  0: all at once
    piece: int = 0
    #: past events that may be read; more are refused as compacted.  0: all, and those of v2 directories, too
    behind_max: int = 0


@dataclass(frozen=True, slots=True)
class Watching:
    """A new watch: its id, and the store's revision at that moment."""

    watch: int
    revision: int


class Watched(Struct, frozen=True):
    """Events of a watch, whole revisions, in order."""

    watch: int
    events: list[Event]


@dataclass(frozen=True, slots=True)
class WatchEnded:
    """Sent to a subscriber on an agent: the voter lacks the watch's next events, or has refused the watch."""

    watch: int
    is_refused: bool


@dataclass(frozen=True, slots=True)
class Unwatch:
    """Tell: end a watch."""

    watch: int


@wire(20)
@dataclass(frozen=True, slots=True)
class KeepAlive:
    """Ask: keep leases alive.  Answer: ``{lease: ttl_ms}``, 0 for one that is gone."""

    leases: list[int]


@wire(25)
@dataclass(frozen=True, slots=True)
class TimeToLive:
    """Ask: ``[milliseconds that a lease has left, and was granted]``; -1 for one that is gone."""

    lease: int


@dataclass(frozen=True, slots=True)
class Silent:
    """Ask the leader, on its own host: leases whose renewal is overdue by so many seconds.

    ``share``: of a lease's time, after which it is renewed.
    """

    seconds: float
    share: float


@dataclass(frozen=True, slots=True)
class Unrenewed:
    """Ask the leader, on its own host: the leases of machines that have not been renewed in its term."""


@dataclass(frozen=True, slots=True)
class Save:
    """Ask: the whole store, up to date, as a list of a snapshot's chunks."""


@wire(26)
@dataclass(frozen=True, slots=True)
class StateHash:
    """Ask another peer: ``[revision, rolling hash, log time in ms]``; 0 if it does not know the time."""


@wire(27)
@dataclass(frozen=True, slots=True)
class Quarantine:
    """Tell a peer that its store differs from the others' at a revision: it must not serve."""

    revision: int


@wire(28)
@dataclass(frozen=True, slots=True)
class StillMember:
    """Ask a leader: the index of the configuration that removed ``member``; 0 for none."""

    member: str


@wire(29)
@dataclass(frozen=True, slots=True)
class HearsLeader:
    """Ask another peer: whether it has lately heard from a leader."""


@dataclass(frozen=True, slots=True)
class Status:
    """Ask: an actor's state.  The Raft peer answers with its view of the cluster, a :class:`ReplicaStatus`."""


class MemberInfo(NamedTuple):
    """A member's name and addresses."""

    name: str
    address: str  # of its transport
    url: str  # for clients


class ReplicaStatus(Record, frozen=True):
    """A peer's view of the cluster; between hosts, and to older ones, it is sent as a map of these fields."""

    id: str  # of the peer
    role: str  # the Raft role in lower case, or agent
    leader: str  # empty if none is known
    term: int
    commit_index: int
    applied_index: int
    revision: int
    bytes: int
    bytes_live: int  # without history
    quota_bytes: int
    disk_full: str  # the write that waits for disk space; empty for none
    quarantine: str  # why the peer refuses clients; empty if it does not
    hash: int  # of the store, at the revision
    voters: list[str]
    learners: list[str]
    info: dict[str, MemberInfo]
    active: list[str]  # members that have answered lately; on the leader only
    match: dict[str, int]  # index up to which a member has the log; on the leader only
    external: bool = False  # whether an external store votes; the voters are then the hosts that may lead
    problems: list[str] | None = None  # of its machine, in the answer to ``raft.status``; None: not reported
    cannot_write: bool = False  # because of one of them
    log_end: tuple[int, int] = (0, 0)  # term and index of its last entry
    is_current: bool = True  # whether it has caught up with a leader since it started
    is_indexed: bool = True  # whether its host has read the units, in the answer to ``raft.status``
    complete_at: float = 0.0  # Unix time until which it is known to have stored every write; 0 if that is not known

    def name_of(self, member: str) -> str:
        """A member's name, or its id if it has none."""
        info = self.info.get(member)
        return info.name if info is not None and info.name else member


@dataclass(frozen=True, slots=True)
class ChangeConfig:
    """Ask: change the members; ``change``: see ``membership.changed``."""

    change: str
    member: str
    info: tuple[str, str, str] = ("", "", "")


@dataclass(frozen=True, slots=True)
class TransferLeadership:
    """Tell: transfer leadership to another voter, if this peer leads."""

    to: str = ""


@wire(21)
@dataclass(frozen=True, slots=True)
class Forward:
    """Commands that another peer forwards to the leader of ``term``.  Answer: whether it accepts them."""

    term: int
    commands: list[bytes]


@wire(22)
@dataclass(frozen=True, slots=True)
class ReadIndex:
    """Ask the leader for a linearizable read point."""


@wire(23)
@dataclass(frozen=True, slots=True)
class SnapshotChunk:
    """A piece of a snapshot.  Answer: how many bytes have arrived, -1 once the snapshot is in use."""

    leader: str
    term: int
    index: int
    offset: int
    last: bool
    data: bytes


@dataclass(frozen=True, slots=True)
class WantSnapshot:
    """Tell the leader, on its own host, that a member wants a snapshot in place of a long log."""

    member: str


@wire(24)
@dataclass(frozen=True, slots=True)
class ForwardedChange:
    """A membership change for the leader."""

    change: str
    member: str
    info: list[str]


@dataclass(frozen=True, slots=True)
class ReplicaUp:
    """Published on this host: the peer has started, or installed a snapshot; all watches have ended."""


@dataclass(frozen=True, slots=True)
class LeaderChanged:
    """Published on this host: who leads, and whether it is this peer."""

    leader: str
    term: int
    leading: bool


register_type(10, Message, None, message_from_wire)
