"""The state of this host's replica of the store, shared by the parts of the Raft peer.

The peer shows it to other actors as ``raft_ref.view``.  They only read it, on the peer's thread, and
keep no reference to ``raft`` or ``store``: a restart or a snapshot replaces them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from argosy_core.store.journal import Journal
from argosy_core.store.leases import LeaseKeeper, LogClock
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Config, HardState, Kind, Message, Raft, Role, Settings
from argosy_core.store.raftlog import RaftLog
from argosy_core.store.retention import AutoCompaction
from argosy_core.store.store import Store
from kernel.ports.protocols import DiskError
from kernel.stats import Histogram, Latency
from kernel.system import System
from kernel.task import Wait
from kernel.turns import Turns
from transport.router import CONTROL

from ..ports import Ports
from .messages import CORRUPT, MemberInfo, ReplicaError, ReplicaStatus

#: Called when a batch of disk operations has ended.
type DiskDone = Callable[[DiskError | None], None]
#: Seconds of a Raft tick.
TICK_S: Final = 0.05
#: The most seconds between two ticks of a peer that is its cluster's only machine. It has nobody to hear from.
#: A pause of the host within such a rest goes unnoticed, so it must not exceed ``argosy_core.store.leases.PAUSE_S``.
LONE_TICK_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """Limits of the actor; Raft's own are in ``argosy_core.store.raft.Settings``."""

    raft: Settings = field(default_factory=Settings)
    tick_s: float = TICK_S
    #: writes per second above which the leader sends batches to followers without clients
    batch_from_per_s: float = 300.0
    #: entries applied, or bytes of log written, since the last snapshot before the next is made
    snapshot_entries: int = 100_000
    snapshot_bytes: int = 64 * 1024 * 1024
    #: entries, and bytes of them, kept before a snapshot for followers that lag
    trailing_entries: int = 5_000
    trailing_bytes: int = 16 * 1024 * 1024
    segment_bytes: int = 16 * 1024 * 1024
    #: bytes of the store at which writes from outside that make it grow are refused
    quota_bytes: int = 2 * 1024 * 1024 * 1024
    #: the program ``etcd`` compacts only as this and its clients say; None for a host
    auto_compaction: AutoCompaction | None = None
    #: raises the limit for the size of a command; with a batch before it, it must fit into a frame of the transport
    command_bytes: int = 0
    #: (id, address) of members, for a host that joined and has no configuration of its own yet
    seeds: tuple[tuple[str, str], ...] = ()


@dataclass(slots=True)
class Counters:
    """The counters of this incarnation of the peer; times are in seconds."""

    sync_seconds: Histogram = field(default_factory=Histogram)
    append_seconds: Histogram = field(default_factory=Histogram)  # from an append to its acknowledgement
    commit_seconds: Histogram = field(default_factory=Histogram)  # from a command's arrival to its outcome
    round_trip_seconds: dict[str, Histogram] = field(default_factory=dict)  # by follower
    latency: dict[str, Latency] = field(default_factory=dict)  # the same, as etcd's v2 shows it
    leader_changes: int = 0
    appends_sent: int = 0
    appends_received: int = 0
    proposals_committed: int = 0
    proposals_failed: int = 0
    proposals_applied: int = 0
    watches_dropped: int = 0
    messages_sent: dict[int, int] = field(default_factory=dict)  # by kind
    _append_sent: dict[str, tuple[int, float]] = field(default_factory=dict)  # one sample at a time per follower
    _heartbeat_sent: dict[str, float] = field(default_factory=dict)

    def sent(self, message: Message, now: float) -> None:
        """Count a message to another peer."""
        self.messages_sent[message.kind] = self.messages_sent.get(message.kind, 0) + 1
        if message.kind == Kind.APPEND and message.entries:
            self.appends_sent += 1
            self._append_sent.setdefault(message.to, (message.index + len(message.entries), now))
        elif message.kind == Kind.HEARTBEAT:
            self._heartbeat_sent[message.to] = now

    def received(self, message: Message, now: float) -> None:
        """Count a message from another peer."""
        if message.kind == Kind.APPEND:
            self.appends_received += 1
        elif message.kind == Kind.APPEND_REPLY:
            sent = self._append_sent.get(message.frm)
            if sent is not None and (message.index >= sent[0] or message.reject):
                del self._append_sent[message.frm]
                self.append_seconds.observe(now - sent[1])
        elif message.kind == Kind.HEARTBEAT_REPLY:
            at = self._heartbeat_sent.pop(message.frm, None)
            if at is not None:
                self.round_trip_seconds.setdefault(message.frm, Histogram()).observe(now - at)
                self.latency.setdefault(message.frm, Latency()).observe(now - at)


class Runtime(Turns, Protocol):
    """The interface that the peer's actor offers to its parts."""

    system: System

    def ask_all(self, questions: Sequence[tuple[Any, Any]], timeout: float) -> Wait[list[Any]]:
        """Ask several actors at once and wait for all answers."""

    def ask_then(
        self, ref: Any, message: Any, timeout: float, on_reply: Callable[[Any, BaseException | None], None]
    ) -> None:
        """Call back with an answer; for hot paths."""

    def peer(self, machine: str, lane: int = CONTROL) -> Any:
        """The Raft peer of another machine."""

    def on_disk(self, submit: Callable[[DiskDone], None]) -> Wait[None]:
        """Wait for a batch of disk operations: ``submit(done)`` begins it.  Raises :class:`DiskError`."""

    def kick(self) -> None:
        """Run the main loop once the messages that are here have been handled."""


class Replica:
    """Raft's state, the store and the log of one peer."""

    def __init__(self, machine: str, settings: PeerSettings, ports: Ports, now: Callable[[], float]) -> None:
        self.machine = machine
        self.settings = settings
        self._ports = ports
        self.net = ports.net
        self.now = now
        self.is_up = False  # until the disk has been read, ``raft`` and ``store`` are empty
        self.is_current = False  # whether the store has been up to date since this peer started
        self.raft = Raft(machine, Config(frozenset()), RaftLog(), HardState(0, ""), lambda n: 0, settings.raft)
        self.store = Store()
        self.journal = Journal(ports.disk, settings.segment_bytes)
        self.log_clock = LogClock()
        #: the revision of the snapshot on the disk, and whether it has the compact format
        self.snapshot_revision = 0
        self.quarantine = ""  # why this peer must not serve
        self.leader_since = 0.0  # when the last leader began, on this host's monotonic clock
        self.counters = Counters()
        # For the stand-in, on another thread.
        self.pumped_at = now()  # when the peer's main loop last ran
        self.tick_s = settings.tick_s  # the current time between two ticks
        self.keeper: LeaseKeeper | None = None  # while this peer leads, and has applied an entry of its term
        self.heard: dict[str, int] = {}  # peers whose heartbeats or replies it has seen since the last tick, with terms

    @property
    def leads(self) -> bool:
        """Whether this peer is the leader, as far as it knows."""
        return self.raft.role is Role.LEADER

    @property
    def leader_seconds(self) -> float:
        """How long the last leader has been known."""
        return max(0.0, self.now() - self.leader_since)

    @property
    def disk_full(self) -> str:
        """The write that waits for disk space; empty if there is none."""
        return self._ports.disk.full

    @property
    def complete_at(self) -> float:
        """The Unix time until which this peer is known to have stored every write, or 0."""
        return self._ports.completeness.at if self._ports.completeness else 0.0

    def names(self) -> dict[str, str]:
        """Names of the members, by id."""
        return {member: about[0] for member, about in self.raft.config.info}

    def log_time_ms(self) -> int:
        """This peer's estimate of the log's time: TTLs are measured against it."""
        floor_ms = self.store.log_time_ms
        wall_ms = int(self._ports.clock.wall() * 1000)
        if self.leads and not self.log_clock.is_known:
            self.log_clock.learn(max(floor_ms, wall_ms), self.now())
        return self.log_clock.now_ms(floor_ms, wall_ms, self.now())

    def readable_store(self) -> Store | None:
        """The store, if a client's plain read may be answered from it now; otherwise the peer has to be asked."""
        self.raft.note_client()
        return self.store if self.is_current and not self.quarantine else None

    def check_quarantine(self) -> None:
        """Raise :class:`ReplicaError` if this peer must not serve."""
        if self.quarantine:
            raise ReplicaError(CORRUPT, self.quarantine)

    def status(self) -> ReplicaStatus:
        """This peer's view of the cluster."""
        raft = self.raft
        store = self.store
        members = raft.config.everyone - {EXTERNAL}
        return ReplicaStatus(
            id=self.machine,
            role=raft.role.name.lower(),
            leader=raft.leader,
            term=raft.term,
            commit_index=raft.log.commit,
            applied_index=raft.log.applied,
            revision=store.revision,
            bytes=store.size,
            bytes_live=store.bytes_live,
            quota_bytes=self.settings.quota_bytes,
            disk_full=self.disk_full,
            quarantine=self.quarantine,
            hash=store.hash,
            voters=sorted(raft.config.hosts),
            learners=sorted(raft.config.learners - raft.config.hosts - {EXTERNAL}),
            info={member: MemberInfo(*info) for member, info in raft.config.info if member in members},
            active=sorted(peer for peer in raft.answering_peers() if peer in members),
            match={peer: progress.match for peer, progress in raft.progress.items()},
            external=EXTERNAL in raft.config.voters,
            log_end=(raft.log.last_term, raft.log.last_index),
            is_current=self.is_current,
            complete_at=self.complete_at,
        )
