"""Verbs about the cluster: its members, store and events."""

from __future__ import annotations

from msgspec import Struct

from ..arguments import Arguments, MachineArguments
from ..verb import Deferred, Query, Verb
lazy from .cluster_status import ClusterStatus, Operations

#: Moves in a minute with which the cluster rebalances by default.
PER_MINUTE = 6


class EventsArguments(Arguments, frozen=True):
    """The events after the revision ``since``; without it the last ``lines``, or those ``before`` an earlier answer.

    The other arguments select events; times are Unix times.  ``notices``: the caller shows what is missing after
    ``since``; otherwise that is an error.
    """

    since: int | None = None
    lines: int = 50
    before: str = ""
    since_time: float = 0.0
    until_time: float = 0.0
    app: str = ""
    unit: str = ""
    machine: str = ""
    kinds: list[str] = []
    trouble: bool = False
    notices: bool = False


class CopyEventsArguments(Arguments, frozen=True):
    """A range of revisions."""

    first: int
    last: int


class TransferArguments(Arguments, frozen=True):
    """``to``: the next leader; empty for any."""

    to: str = ""


class RenameArguments(Arguments, frozen=True):
    """An empty ``name`` removes the cluster's name."""

    name: str


class HostVersion(Struct, frozen=True):
    """The version of a host, and the id of its machine."""

    version: str
    machine: str


class GivenName(Struct, frozen=True):
    """The name that an administrator has given to the cluster. It is empty if there is none."""

    name: str


class StallGraceArguments(Arguments, frozen=True):
    """``grace_s``: the new grace period of stalled machines; without it, the command only shows it."""

    grace_s: float | None = None


class VotersArguments(Arguments, frozen=True):
    """``size``: another number of voters.  ``promote``, ``demote``: which of two servers gets or loses a vote."""

    size: int | None = None
    promote: str = ""
    demote: str = ""


class CostsArguments(Arguments, frozen=True):
    """A planned change: the machine that leaves, or the new number of voters."""

    without: str = ""
    voters: int = 0


class StoreArguments(Arguments, frozen=True):
    """``to``: the store that is to keep the log, ``etcd`` or ``built-in``."""

    to: str


class SnapshotArguments(Arguments, frozen=True):
    """``token``: of an earlier answer, to fetch one of its chunks."""

    token: str = ""
    chunk: int = 0


class HistoryArguments(Arguments, frozen=True):
    """The limits of the history that the store retains; 0 leaves a limit unchanged."""

    revisions: int = 0
    age_s: int = 0


class FormatArguments(Arguments, frozen=True):
    """``to``: ``plain``, or ``auto`` for the compact format when the store needs it; empty changes nothing."""

    to: str = ""


class RebalanceArguments(Arguments, frozen=True):
    """``apply``: make the moves, at a rate of ``per_minute``."""

    apply: bool = False
    per_minute: int = PER_MINUTE
    #: Adapt placement and traffic to the sites, instead of evening out the machines.
    sites: bool = False


class ReleaseBrakeArguments(Arguments, frozen=True):
    """With ``force``, the brake is released even if the remaining machines lack the room."""

    force: bool = False


class ReleasedBrake(Struct):
    """The names of the lost machines whose units the brake no longer holds."""

    machines: list[str]


class Format(Struct):
    """The format in which snapshots are written now, and the size of the live keys."""

    format: str  # compact or plain
    choice: str
    bytes: int  # as counted against the quota
    plain_bytes: int  # with every key and value in full
    obstacles: list[str]  # why a store that needs the compact format does not have it
    rewriting: list[str]  # after the choice of plain: members that have not confirmed plain files


class History(Struct):
    """The retention limits, the number of retained revisions, and the last compacted one."""

    revisions: int
    age_s: int
    kept: int
    compacted: int
    bytes: int = 0
    least_age_s: int = 0  # revisions that are younger are kept beyond the limit of their number; 0 for none


class SavedSnapshot(Struct):
    """A snapshot that is ready to be fetched."""

    token: str
    chunks: int
    bytes: int


class MoveRow(Struct, rename={"source": "from", "target": "to"}):
    """The move of a unit to another machine."""

    unit: str
    source: str
    target: str


class Rebalance(Struct):
    """Moves, and whether they are made."""

    moves: list[MoveRow]
    applied: bool
    #: The services whose traffic is balanced differently afterwards.
    services: list[str] = []


class StallGrace(Struct):
    """The grace period of stalled machines."""

    seconds: float


class VoterList(Struct):
    """The names of voters and of learners, and how many may vote."""

    size: int
    voters: list[str]
    standby: list[str]


class SnapshotChunk(Struct):
    """A part of a saved snapshot."""

    data: bytes


class MovedStore(Struct):
    """The store that now keeps the log."""

    store: str


@Deferred
def _status() -> type[ClusterStatus]:
    return ClusterStatus


@Deferred
def _operations() -> type[Operations]:
    return Operations


EVENTS = Verb("events", EventsArguments)
EVENTS_HERE = Verb("host.events", CopyEventsArguments)
VERSION = Verb("version", Arguments).answering(HostVersion)
STATUS = Verb("cluster.status", Arguments).answering(_status)
OPERATIONS = Verb("cluster.operations", Arguments).answering(_operations)
RAFT_STATUS = Verb("raft.status", Arguments)
NAME = Verb("cluster.name", Arguments).answering(GivenName)
RENAME = Verb("cluster.rename", RenameArguments).answering(GivenName)
STALL_GRACE = Verb("cluster.stall-grace", StallGraceArguments).answering(StallGrace)
VOTERS = Verb("cluster.voters", VotersArguments).answering(VoterList)
COSTS = Verb("cluster.costs", CostsArguments).answering(list[str])
HISTORY = Verb("cluster.history", HistoryArguments).answering(History)
FORMAT = Verb("cluster.format", FormatArguments).answering(Format)
FORMAT_HERE = Verb("host.format", Arguments)
REBALANCE = Verb("cluster.rebalance", RebalanceArguments).answering(Rebalance)
RELEASE_BRAKE = Verb("cluster.release-brake", ReleaseBrakeArguments).answering(ReleasedBrake)
MOVE_STORE = Verb("cluster.move-store", StoreArguments).answering(MovedStore)
PROMOTE = Verb("cluster.promote", MachineArguments)
TRANSFER = Verb("cluster.transfer", TransferArguments)
SNAPSHOT = Verb("cluster.snapshot", SnapshotArguments).answering(SavedSnapshot)


def snapshot_chunk(token: str, number: int) -> Query[SnapshotChunk]:
    """Return the query for a chunk of a saved snapshot.  With a token, the verb has this other answer."""
    return Query(SNAPSHOT(token=token, chunk=number), SnapshotChunk)
