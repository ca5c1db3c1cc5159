"""The Raft peer connects the pure algorithm in ``argosy_core/store/raft.py`` to disk, network and clock.

It owns this host's log, its snapshots and its replica of the store. It exchanges Raft messages with the other peers,
commits commands on behalf of local actors, and serves reads, watches and leases. It may be killed at any moment,
because everything that it needs is on disk or comes from the other peers.

Handlers only feed their input to Raft and call :meth:`RaftPeer.kick`. The main loop, ``_pump``, then carries out the
effects of all those messages as one batch, so that many writes share one disk sync.

Most of the work is delegated to helper objects, the peer's *parts*, which are in ``actors/replica/``. The messages that
the peer handles are defined in ``actors/replica/messages.py``.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from argosy_core.rules.reach.records import REACH, Reach
from argosy_core.rules.records import key_of
from argosy_core.store.entries import UnknownEntryError
from argosy_core.store.journal import Opened
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Config, Kind, Message, Raft, Role
from argosy_core.store.snapshot import Meta
from argosy_core.store.store import Store
from argosy_core.store.wal import DamagedLogError
from kernel.actor import Actor, Timer, handles
from kernel.defects import report_if_defect
from kernel.errors import ExpectedError
from kernel.mailbox import Promise
from kernel.ports.protocols import DiskError
from kernel.task import Wait
from metrics.sample import Sample
from transport.errors import RemoteError
from transport.router import CONTROL, LinkDown, Router

from .ports import Ports
from .replica import distance
from .replica.applier import Applier
from .replica.committed import DIVERGED, Committed, CompareLog, Mark
from .replica.compaction import Compaction
from .replica.comparison import COMPARE_S, Comparison
from .replica.completeness import CompletenessCheck
from .replica.expiry import Expiry
from .replica.handover import Handover
from .replica.log_writer import LogWriter
from .replica.membership import Membership
from .replica.messages import (
    CORRUPT,
    NO_LEADER,
    TIMED_OUT,
    ChangeConfig,
    Forward,
    ForwardedChange,
    HearsLeader,
    KeepAlive,
    LeaderChanged,
    Propose,
    Quarantine,
    Query,
    Range,
    ReadIndex,
    ReplicaError,
    ReplicaStatus,
    ReplicaUp,
    Save,
    Silent,
    SnapshotChunk,
    StateHash,
    Status,
    StillMember,
    TimeToLive,
    TransferLeadership,
    Unrenewed,
    Unwatch,
    WantSnapshot,
    Watch,
    WatchesProgress,
    Watching,
    WatchProgress,
)
from .replica.metrics import replica_metrics
from .replica.packing import Packing
from .replica.problems import report_problems
from .replica.proposals import Proposals
from .replica.reads import ANSWER_S_MAX, Reads
from .replica.snapshots import Snapshots
from .replica.state import LONE_TICK_S, DiskDone, PeerSettings, Replica
from .replica.watches import Watches

logger = logging.getLogger("argosy.raft")

#: Seconds after which a disk write counts as stalled. It is also the time between attempts to transfer leadership.
DISK_STALL_S = 1.0
#: A leader transfers leadership when a write to its disk takes longer than this many seconds. Until then, entries are
#: committed with the followers' disks alone, and an election would only make matters worse if those are slow too.
_HAND_OVER_S = 10.0
#: Seconds in which a leader must answer a request that a follower forwards.
RELAY_S = 6.0
#: Seconds that a quorum has to confirm the leader before a backup is made.
SAVE_S = 5.0
#: Seconds between the periodic checks that adapt timeouts to the round-trip time and report this peer's problems.
MEASURE_S = 1.0
#: The error codes that a follower passes on unchanged when the leader refuses a forwarded request.
REFUSALS = ("config_busy", "not_caught_up", "missing", "config_change", "no_space", "overloaded", CORRUPT)


@dataclass(frozen=True, slots=True)
class _Pump:
    """The peer sends itself this message to run its main loop after the messages that are already queued."""


_PUMP = _Pump()


class _Superseded(ExpectedError):
    """Another leader was elected before the one that had been asked answered."""


class RaftPeer(Actor):
    """The peer drives the Raft core with this host's disk, network and clock, and applies committed entries."""

    mailbox_messages_max = 200_000

    def __init__(
        self,
        machine: str,
        ports: Ports,
        router: Router,
        settings: PeerSettings | None = None,
        raft_class: type[Raft] = Raft,
    ) -> None:
        super().__init__()
        self._ports = ports
        self._router = router
        self._raft_class = raft_class
        self.replica = Replica(machine, settings or PeerSettings(), ports, self.actor_inbox.dispatcher.clock)
        self.show(self.replica)
        self.snapshots = Snapshots(self.replica, self, self._restored)
        self.log_writer = LogWriter(self.replica, self, self._send, self.snapshots.log_is_idle)
        self.proposals = Proposals(self.replica, self, ports.rng.token()[:12])
        self.reads = Reads(self.replica, self)
        self.watches = Watches(self.replica, self.actor_inbox.incarnation)
        self.membership = Membership(self.replica, self, self.reads)
        self.expiry = Expiry(self.replica, self, self.proposals, self.reads)
        self.compaction = Compaction(self.replica, self, self.proposals)
        self.packing = Packing(self.replica, self, self.proposals)
        self.applier = Applier(self.replica, self.proposals, self.reads, self.watches, self.expiry)
        self.comparison = Comparison(self.replica, self, self.quarantine)
        self.committed = Committed(self.replica, self, ports.disk)
        self._completeness = (
            CompletenessCheck(self.replica, self.reads, ports.clock, ports.completeness) if ports.completeness else None
        )
        self._handover = Handover()
        #: Whether a ``_Pump`` message is waiting in the mailbox.
        self._is_pump_queued = False
        self._ticks: Timer | None = None
        #: The commit index when the time between ticks was last chosen.
        self._paced_index = 0
        self._last_tick = 0.0
        #: When the timeouts were last adapted to the round-trip time.
        self._measured_at = 0.0
        #: When a slow disk last made this peer transfer leadership.
        self._transferred_at = 0.0
        #: The Raft configuration whose members the network was last told to connect to.
        self._connected_config: Config | None = None
        #: The leader and the term that were last announced on this host.
        self._published: tuple[str, int] | None = None
        #: The last known leader. It is kept during elections, so that a re-election is not counted as a change.
        self._last_leader = ""
        #: The answers that the leader owes to forwarded requests which its successor can serve just as well.
        self._repeatable: dict[Promise, None] = {}

    # -- starting ---------------------------------------------------------------------------

    def on_start(self) -> None:
        """Begin to load the Raft state from disk. Messages stay in the mailbox until it is loaded."""
        self.actor_inbox.suspended = True
        self.start_task(self._open())

    async def _open(self) -> None:
        """Load the snapshot and the log, sync them to disk, and start Raft.

        A damaged log or a disk error ends the host process.
        """
        disk = self._ports.disk
        journal = self.replica.journal
        try:
            # An empty batch completes only after the writes that the previous incarnation of this actor submitted.
            await self.on_disk(lambda done: disk.submit([], done))
            opened = journal.open()
            mark = self.committed.read()
            # After a crash, what was just read may be only in the page cache. Sync it before Raft relies on it.
            await self.on_disk(lambda done: disk.submit(journal.settle(), done))
        except (DamagedLogError, DiskError) as error:
            self.system.fatal(error)  # Restarting the actor would not repair the file.
            return
        self._begin(opened, mark)

    def _begin(self, opened: Opened, mark: Mark) -> None:
        """Create the Raft state machine from the state on disk, start the timers, and begin to handle messages."""
        replica = self.replica
        config = opened.meta.config if opened.meta is not None else Config(frozenset())
        random_below = self._ports.rng.below
        settings = replica.settings
        raft = self._raft_class(replica.machine, config, opened.log, opened.hard_state, random_below, settings.raft)
        replica.pumped_at = self.now()
        replica.raft = raft
        replica.store = opened.store
        replica.is_up = True
        self.snapshots.note_stored(opened.log.snapshot_index, opened.store.revision)
        self.committed.begin(mark)
        if config.voters == {replica.machine}:
            # The only voter has nobody to wait for, so fast-forward through its election timeout.
            for _ in range(settings.raft.election_ticks * 2):
                if raft.role is Role.FOLLOWER:
                    raft.tick()
        self._last_tick = self.now()
        self._ticks = self.every(replica.tick_s, self._tick)
        self.every(COMPARE_S, self.comparison.compare)
        self.expiry.learn_log_time()
        self._connect()
        self.actor_inbox.suspended = False
        self.system.subscribe(LinkDown, self.actor_ref)
        self.system.publish(ReplicaUp())
        self.start_task(self.reads.catch_up())
        self.kick()

    # -- services for the parts -------------------------------------------------------------------

    def peer(self, machine: str, lane: int = CONTROL) -> Any:
        """Return a reference to the Raft peer of another machine, reached over the given lane of the transport."""
        if machine == EXTERNAL:
            return self._external()
        return self._router.ref(machine, "raft", lane)

    def _external(self) -> Any:
        """Return a reference to the local actor that represents an external etcd as a member of the Raft group.

        If this host runs no such actor, the result is a reference that delivers nothing.
        """
        return self.system.find("etcd") or self._router.ref(EXTERNAL, "raft")

    def on_disk(self, submit: Callable[[DiskDone], None]) -> Wait[None]:
        """Return an awaitable that calls ``submit(done)`` to start a batch of disk operations, and waits for its end.

        The ``await`` raises :class:`DiskError` if the batch fails.
        """
        return self.outcome(lambda done: submit(lambda error: done(None, error)))

    def kick(self) -> None:
        """Schedule one run of the main loop after the messages that are already queued, unless one is scheduled."""
        if not self._is_pump_queued:
            self._is_pump_queued = True
            self.actor_inbox.push(_PUMP)

    # -- time ---------------------------------------------------------------------------------

    def _tick(self) -> None:
        """Advance Raft's logical clock, which drives elections and heartbeats, and do the parts' periodic work."""
        now = self.now()
        elapsed_s = now - self._last_tick
        self._last_tick = now
        # The stand-in thread notes the peers that it has heard from while this actor was busy. Their messages may
        # still be in the mailbox, so tell Raft now, before it takes them for dead.
        while self.replica.heard:
            member, term = self.replica.heard.popitem()
            self.replica.raft.heard_from(member, term)
        if not self.snapshots.installing:
            self.replica.raft.tick()
            self.membership.tick(now)
        rested_s = self.replica.tick_s - self.replica.settings.tick_s  # Renewals were served meanwhile.
        self.expiry.tick(elapsed_s - rested_s)
        self.compaction.tick(now)
        self.packing.tick(now)
        self._check_disk(now)
        self._check_lateness(now)
        self.committed.tick(now)
        if self._completeness is not None:
            self._completeness.tick(now)
        if now - self._measured_at >= MEASURE_S:
            self._measured_at = now
            self._follow_round_trip()
            report_problems(self.system.problems, self.replica, self.log_writer.stalled_for(now))
        self.proposals.fail_overdue(now)
        self.reads.fail_overdue(now)
        self.snapshots.abandon_idle(now)
        self._pace_ticks()
        self.kick()

    def _pace_ticks(self) -> None:
        """Tick rarely while this peer is the only member, nothing is written, and nothing is about to expire."""
        replica = self.replica
        tick_s = replica.settings.tick_s
        is_idle = self._paced_index == replica.raft.log.commit
        self._paced_index = replica.raft.log.commit
        if is_idle and len(replica.raft.config.everyone) == 1:
            tick_s = max(tick_s, min(LONE_TICK_S, self.expiry.rest_s()))
        if tick_s != replica.tick_s and self._ticks is not None:
            replica.tick_s = tick_s
            self._ticks.cancel()
            self._ticks = self.every(tick_s, self._tick)

    def _follow_round_trip(self) -> None:
        """Adapt the election timeout, and on the leader the machines' leases, to the network's round-trip time.

        A follower uses the round trip to its leader. The leader, or a peer that knows no leader, uses the longest round
        trip to any voter. Leases grow with it because they must outlast an election.
        """
        raft = self.replica.raft
        follows_leader = raft.leader and not self.replica.leads
        peers = {raft.leader} if follows_leader else raft.config.hosts - {raft.id}
        round_trip_s = max(map(self._ports.net.round_trip_s, peers), default=0.0)
        election_s = distance.election_s(round_trip_s)
        raft.set_election_ticks(round(election_s / self.replica.settings.tick_s))
        if self.replica.leads:
            ttl_ms = distance.lease_ms(round_trip_s)
            self.expiry.presence.patience_s = ttl_ms / 1000
            short_leases = distance.leases_to_extend(self.replica.store, ttl_ms)
            self.expiry.extend(short_leases, ttl_ms)

    def _check_disk(self, now: float) -> None:
        """Tell Raft whether this host's disk is stalled, and give up leadership if it stays so while a quorum works.

        A leader whose disk is full gives up sooner than one whose disk is merely slow.
        """
        raft = self.replica.raft
        stalled_s = self.log_writer.stalled_for(now)
        raft.lagging = stalled_s > DISK_STALL_S
        patience_s = DISK_STALL_S if self.replica.disk_full else _HAND_OVER_S
        if stalled_s <= patience_s or not self.replica.leads or now - self._transferred_at < DISK_STALL_S:
            return
        # If entries are committed that are not on this disk yet, the disks of a quorum of followers work.
        if raft.log.commit > raft.log.stable:
            self._transferred_at = now
            logger.warning("the disk has not answered for %g s: transferring leadership", patience_s)
            self._on_transfer(TransferLeadership())

    def _check_lateness(self, now: float) -> None:
        """Transfer leadership to a voter that keeps up, if this host's main loop has been running late for long.

        The transfer waits while a machine has stopped renewing its lease. A new leader gives every lease its full TTL
        again, which would delay the failover of that machine's units.
        """
        has_followers = self.replica.leads and len(self.replica.raft.config.everyone) > 1
        self._handover.note_run(self.replica.pumped_at, has_followers, self.replica.raft.log.commit)
        successor = self._handover.successor(self.replica.raft, now)
        if successor and self._reaches_all_voters(successor) and not self.expiry.misses_machine():
            self._handover.note_attempt(now)
            name = self.replica.names().get(successor, successor)
            logger.warning("this host is too busy to lead: transferring leadership to %s", name)
            self._on_transfer(TransferLeadership(successor))

    # -- the main loop ------------------------------------------------------------------------

    @handles(_Pump)
    def _pump(self, _: _Pump) -> None:
        """Run the main loop: submit the queued proposals and reads to Raft, and carry out everything that it asks for.

        Like etcd's, the Raft core does no I/O and returns its requests in ``Ready`` batches. They contain messages to
        send, entries to persist, committed entries to apply, confirmed reads, and followers that need a snapshot.
        """
        self._is_pump_queued = False
        self.proposals.send()
        self.reads.send()
        raft = self.replica.raft
        while raft.has_ready:
            ready = raft.ready()
            for message in ready.messages:
                self._send(message)
            if ready.must_sync or ready.after_sync:
                self.log_writer.add(ready)
            if ready.committed:
                try:
                    self.applier.apply(ready.committed)
                except UnknownEntryError as error:
                    self.actor_inbox.suspended = True  # It must neither apply later entries nor answer from its store.
                    self.system.fatal(error)
                    return
                self.snapshots.save_if_due()
                if self.replica.tick_s > self.replica.settings.tick_s:
                    # The rest that this write cuts short was no pause.
                    self._last_tick = min(self._last_tick + self.replica.tick_s, self.now())
                    self._pace_ticks()
            for context, index in ready.reads:
                self.reads.point(context, index)
            for follower in ready.snapshots:
                self.snapshots.send(follower)
        if self.snapshots.installing:
            self.log_writer.flush()
        if raft.config is not self._connected_config:
            self._connect()
        self.membership.settle()
        self._publish()
        self.expiry.share()
        self.replica.pumped_at = self.now()

    def _send(self, message: Message) -> None:
        """Deliver a Raft message to its recipient: this peer itself, the external etcd, or the peer of another host."""
        if message.to == self.replica.machine:
            self.replica.raft.step(message)
            self.kick()
            return
        self.replica.counters.sent(message, self.now())
        if message.to == EXTERNAL:
            self._external().offer(message)
        else:
            self._router.tell(message.to, 0, "raft", message)

    @handles(Message)
    def _on_message(self, message: Message) -> None:
        """Pass a message from another peer to Raft, unless it must be dropped to protect this peer's log."""
        if self.snapshots.installing:
            return  # The snapshot is replacing the log, and Raft tolerates lost messages.
        if not self.committed.admits(message):
            return  # The sender's log contradicts entries that this host knows to be committed.
        self.replica.counters.received(message, self.now())
        if message.kind == Kind.HEARTBEAT_REPLY:
            self._handover.note_reply(message, self.now())
        self.replica.raft.step(message)
        self.kick()

    @handles(LinkDown)
    def _on_link_down(self, message: LinkDown) -> None:
        """Note that the connection to a machine is lost. If it was the leader, Raft begins an election early."""
        self.replica.heard.pop(message.machine, None)
        self.replica.raft.unreachable(message.machine)

    def _connect(self) -> None:
        """Give the network the addresses of all other members, so that it keeps connections to them.

        A host that has just joined has no Raft configuration yet, and uses the seed addresses from its settings.
        """
        config = self.replica.raft.config
        self._connected_config = config
        # A member's info consists of its name, its transport address and its client URL.
        addresses = {member: info[1] for member, info in config.info if member in config.everyone}
        if not addresses:
            addresses = dict(self.replica.settings.seeds)
        addresses.pop(self.replica.machine, None)
        addresses.pop(EXTERNAL, None)
        self._ports.net.set_peers(addresses)

    def _publish(self) -> None:
        """If the leader or the term has changed, announce that to this host's actors and to this peer's parts.

        A quarantined peer that finds itself elected passes the leadership on at once.
        """
        replica = self.replica
        raft = replica.raft
        current = (raft.leader, raft.term)
        if current == self._published:
            return
        if raft.leader and raft.leader != self._last_leader:
            replica.counters.leader_changes += 1
            replica.leader_since = self.now()
            self._last_leader = raft.leader
        self._published = current
        self.expiry.new_term()
        self.system.publish(LeaderChanged(raft.leader, raft.term, replica.leads))
        self.proposals.new_term()
        self.reads.new_term()
        self.snapshots.new_term()
        if raft.leader:
            for answer in list(self._repeatable):
                answer.fail(_Superseded())
        self.kick()
        if replica.leads and replica.quarantine:
            self._on_transfer(TransferLeadership())

    def _restored(self, meta: Meta, store: Store, leader: str) -> None:
        """Switch to the store of a snapshot that the leader has sent, once that snapshot is on disk.

        The entries that the snapshot covers are never applied here one by one. Proposals in flight therefore fail with
        an unknown outcome, and all watches end, so that their subscribers read their ranges again.
        """
        self._last_tick = self.now()
        self.replica.raft.restored(meta.index, meta.term, meta.config, leader)
        for image in list(self.replica.store.images):
            image.close()
        self.replica.store = store
        self.reads.reached(meta.index)
        self.proposals.fail_sent(
            ReplicaError(TIMED_OUT, "a snapshot replaced the entries; the change may have been made")
        )
        self._connect()
        self.watches.clear()
        self.system.publish(ReplicaUp())
        self.kick()

    def metrics(self) -> Iterator[Sample]:
        """Return the metrics of Raft and the store, which :mod:`actors.replica.metrics` defines."""
        return replica_metrics(self.replica, len(self.proposals), len(self.watches))

    def broken_invariant(self) -> str:
        """Check what Raft knows about its followers."""
        return self.replica.raft.broken_invariant()

    # -- writes and reads ---------------------------------------------------------------------

    @handles(Propose)
    def _on_propose(self, message: Propose) -> Promise:
        """Submit a command to the log. The reply is its result, once it is committed and applied on this peer.

        A quarantined peer accepts only ``blind`` commands, which do not depend on the content of its store.
        """
        if not message.blind:
            self.replica.check_quarantine()
        return self.proposals.propose(message)

    @handles(Forward)
    def _on_forward(self, message: Forward) -> bool:
        """Accept the commands that a follower forwards to this leader, and reply whether they were accepted."""
        return self.proposals.take(message)

    @handles(Range)
    def _on_range(self, message: Range) -> Any:
        """Read a range of keys, and reply with the store's current revision and the items."""

        def read(store: Store) -> Any:
            items = store.range(message.key, message.end, message.revision, message.limit)
            return store.revision, items

        return self._on_query(Query(read, message.linearizable))

    @handles(Query)
    def _on_query(self, message: Query) -> Any:
        """Reply with the result of a function of the store. A linearizable query first waits for a read index."""
        self.replica.check_quarantine()
        return self.reads.query(message)

    @handles(ReadIndex)
    def _on_read_index(self, _: ReadIndex) -> Promise:
        """Reply with the log index that a follower must have applied before it serves a linearizable read.

        Only the leader replies with an index, after a quorum has confirmed that it still leads.
        """
        promise = Promise()
        if self.replica.leads:
            self.reads.queue(promise.reply, promise.fail, ANSWER_S_MAX)
        else:
            promise.fail(ReplicaError(NO_LEADER, "not the leader"))
        return promise

    @handles(Watch)
    def _on_watch(self, message: Watch) -> Watching:
        """Start a watch on a range of keys, and reply with its ID and the store's current revision."""
        self.replica.check_quarantine()
        return self.watches.add(message)

    @handles(WatchProgress)
    def _on_watch_progress(self, message: WatchProgress) -> int:
        """Reply with the revision up to which a watch's events were sent, or 0 if the watch has ended."""
        return self.watches.progress(message.watch)

    @handles(WatchesProgress)
    def _on_watches_progress(self, message: WatchesProgress) -> list[int]:
        """Reply with the progress of several watches, each as for :class:`WatchProgress`."""
        return [self.watches.progress(watch) for watch in message.watches]

    @handles(Unwatch)
    def _on_unwatch(self, message: Unwatch) -> None:
        self.watches.remove(message.watch)

    @handles(Save)
    async def _on_save(self, _: Save) -> list[bytes]:
        """Reply with a backup of the store as snapshot chunks, after a quorum has confirmed that it is up to date."""
        self.replica.check_quarantine()
        await self.reads.confirmed(SAVE_S)
        return await self.snapshots.back_up()

    @handles(WantSnapshot)
    def _on_want_snapshot(self, message: WantSnapshot) -> None:
        """Send a snapshot to a member that prefers one to replaying a long log."""
        self.snapshots.send(message.member)

    @handles(SnapshotChunk)
    def _on_snapshot_chunk(self, message: SnapshotChunk) -> int | Promise:
        """Receive a chunk of the leader's snapshot, and reply with the progress of the transfer.

        The snapshot is refused if this host's log has diverged from an external etcd's, because installing it would
        discard committed writes.
        """
        if self.committed.has_diverged:
            raise ReplicaError(CORRUPT, DIVERGED)
        return self.snapshots.take(message)

    # -- leases -------------------------------------------------------------------------------

    @handles(KeepAlive)
    async def _on_keep_alive(self, message: KeepAlive) -> Any:
        """Renew leases and reply with their TTLs. Only the leader tracks their expiry, so a follower forwards this."""
        ttls = await self._forward_unless_leading(message)
        return ttls if ttls is not None else await self.expiry.keep_alive(message.leases)

    @handles(TimeToLive)
    async def _on_time_to_live(self, message: TimeToLive) -> Any:
        """Reply with a lease's remaining and granted time in milliseconds. A follower forwards this to the leader."""
        times = await self._forward_unless_leading(message)
        return times if times is not None else self.expiry.time_to_live(message.lease)

    @handles(Silent)
    def _on_silent(self, message: Silent) -> set[int]:
        """Reply with the leases whose renewal is overdue, so that the scheduler can detect an outage early."""
        return self.expiry.overdue(message.seconds, message.share)

    @handles(Unrenewed)
    def _on_unrenewed(self, _: Unrenewed) -> set[int]:
        """Reply with the leases that may belong to earlier boots, so that the scheduler can detect a cold start."""
        return self.expiry.unrenewed()

    async def _forward_unless_leading(self, message: KeepAlive | TimeToLive) -> Any:
        """Return the leader's reply to a request that may be repeated, or None as soon as this peer leads.

        A leader that has lost power resets no connection. So the request goes to each new leader at once, because
        waiting for the old one would use up the time that a machine has left before its fence.
        """
        deadline = self.now() + RELAY_S
        while not self.replica.leads:
            answer = Promise()
            self._repeatable[answer] = None
            self.start_task(self._relay(message, max(deadline - self.now(), 0.0), answer))
            try:
                return await answer
            except _Superseded:
                continue
            finally:
                del self._repeatable[answer]
        return None

    async def _relay(self, message: KeepAlive | TimeToLive, seconds: float, answer: Promise) -> None:
        """Settle a promise with the leader's reply, unless it is settled by then."""
        try:
            answer.reply(await self._ask_leader(message, seconds))
        except ReplicaError as error:
            answer.fail(error)

    async def _ask_leader(self, message: Any, seconds: float = RELAY_S) -> Any:
        """Forward a request to the leader and return its reply.

        Raises :class:`ReplicaError`, with the leader's own code if that is in ``REFUSALS``. Any other failure,
        including a timeout, has the code ``NO_LEADER``.
        """
        leader = self.replica.raft.leader
        if not leader:
            raise ReplicaError(NO_LEADER, "no leader is known")
        try:
            return await self.ask(self.peer(leader), message, seconds)
        except Exception as error:
            report_if_defect(error)
            if isinstance(error, RemoteError) and error.code in REFUSALS:
                raise ReplicaError(error.code, str(error)) from None
            raise ReplicaError(NO_LEADER, f"the leader did not answer: {error}") from None

    # -- membership ---------------------------------------------------------------------------

    @handles(ChangeConfig)
    async def _on_change_config(self, message: ChangeConfig) -> Any:
        """Change the cluster's membership, and reply once that is committed. A follower forwards this to the leader."""
        if self.replica.leads:
            return await self.membership.change(message)
        return await self._ask_leader(ForwardedChange(message.change, message.member, list(message.info)))

    @handles(ForwardedChange)
    async def _on_forwarded_change(self, message: ForwardedChange) -> Any:
        """Handle a membership change that a follower has forwarded as if it had been requested here."""
        name, address, url = message.info
        return await self._on_change_config(ChangeConfig(message.change, message.member, (name, address, url)))

    @handles(StillMember)
    async def _on_still_member(self, message: StillMember) -> int:
        """Reply with the log index at which a member was removed, or 0 if it is not known to have been removed."""
        return await self.membership.removed_at(message.member)

    @handles(TransferLeadership)
    def _on_transfer(self, message: TransferLeadership) -> None:
        """Transfer leadership to the requested voter, or else to the responsive voter with the most complete log.

        One without a broken link is preferred. Nothing happens if this peer is not the leader,
        or if there is no such voter.
        """
        raft = self.replica.raft
        if not self.replica.leads:
            return
        target = message.to
        if not target:
            candidates = (
                (self._reaches_all_voters(peer), progress.match, peer)
                for peer, progress in raft.progress.items()
                if progress.active and peer in raft.config.hosts
            )
            *_, target = max(candidates, default=(False, 0, ""))
        if target:
            raft.transfer(target)
            self.kick()

    def _reaches_all_voters(self, voter: str) -> bool:
        """Return whether a voter has no known broken link, for which it would have to pass leadership on again."""
        item = self.replica.store.live.get(key_of(REACH, voter))
        return item is None or not Reach.load(item.value).broken_links

    # -- health -------------------------------------------------------------------------------

    @handles(HearsLeader)
    def _on_hears_leader(self, _: HearsLeader) -> bool:
        """Reply whether this peer has recently heard from a leader."""
        return self.replica.raft.hears_leader

    @handles(StateHash)
    def _on_state_hash(self, _: StateHash) -> list[int]:
        """Reply with the store's revision and hash, by which replicas are compared, and the log time in milliseconds.

        The log time is the clock against which TTLs are measured. It is reported as 0 while this peer does not know it.
        """
        now_ms = self.replica.log_time_ms()
        if not self.replica.log_clock.is_known:
            now_ms = 0
        return [self.replica.store.revision, self.replica.store.hash, now_ms]

    @handles(CompareLog)
    def _on_compare_log(self, message: CompareLog) -> None:
        """Check whether the log in the external etcd still contains an entry that this host knows to be committed."""
        self.committed.compare(message)

    @handles(Quarantine)
    def _on_quarantine(self, message: Quarantine) -> None:
        """Enter quarantine, because another peer has found that this store differs from the majority's."""
        self.quarantine(message.revision)

    def quarantine(self, revision: int) -> None:
        """Stop serving clients and give up leadership, because this store differs from the majority's at a revision.

        The peer goes on replicating the log, so it still counts towards the quorum.
        """
        if not self.replica.quarantine:
            self.replica.quarantine = (
                f"this peer's store differs from the others' at revision {revision}: it serves nobody; "
                "start its host again, with --resync if that does not help"
            )
            logger.critical("%s", self.replica.quarantine)
            self._on_transfer(TransferLeadership())

    @handles(Status)
    def _on_status(self, _: Status) -> ReplicaStatus:
        """Reply with this peer's view of the cluster: its role, the leader, the members and the log's progress."""
        return self.replica.status()
