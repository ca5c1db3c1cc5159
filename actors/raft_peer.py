"""The Raft peer: the actor around the pure core in ``brain/raft.py``.

Owns this host's log, snapshots and replica of the store.  Exchanges messages with the other peers, commits
commands for local actors, and serves reads, watches and leases.  It may be killed at any moment: everything
it needs is on disk or comes from its peers.

The messages that it handles are in ``replica/messages.py``, and its parts are the other modules there.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from brain.journal import Opened
from brain.protocol import EXTERNAL
from brain.raft import Config, Kind, Message, Raft, Role
from brain.snapshot import Meta
from brain.store import Store
from brain.wal import DamagedLogError
from kernel.actor import Actor, handles
from kernel.mailbox import Promise
from kernel.ports import DiskError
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
from .replica.state import DiskDone, PeerSettings, Replica
from .replica.watches import Watches

logger = logging.getLogger("argosy.raft")

#: Seconds after which a write to the disk counts as stalled, and between two attempts to transfer leadership.
DISK_STALL_S = 1.0
#: A leader transfers leadership when a write to its disk takes longer than this (seconds).  Until then the others'
#: disks commit for it, and an election would only add to the trouble if those are slow, too.
_HAND_OVER_S = 10.0
#: Seconds that the leader has to answer a request that a follower forwards.
RELAY_S = 6.0
#: Seconds that a quorum has to confirm the leader before a backup is made.
SAVE_S = 5.0
#: Seconds between two measurements of the round trips, and checks for problems.
MEASURE_S = 1.0
#: Error codes of the leader that a follower returns unchanged.
REFUSALS = ("config_busy", "not_caught_up", "missing", "config_change", "no_space", "overloaded", CORRUPT)


@dataclass(frozen=True, slots=True)
class _Pump:
    """Sent to itself: handle the effects of all earlier messages as one batch."""


_PUMP = _Pump()


class RaftPeer(Actor):
    """Drives the Raft core with this host's disk, network and clock, and applies committed entries to the store."""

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
        self.compaction = Compaction(self.replica, self, self.proposals, lambda member: router.ref(member, "control"))
        self.packing = Packing(self.replica, self, self.proposals)
        self.applier = Applier(self.replica, self.proposals, self.reads, self.watches, self.expiry)
        self.comparison = Comparison(self.replica, self, self.quarantine)
        self.committed = Committed(self.replica, self, ports.disk) if ports.etcd is not None else None
        self._handover = Handover()
        self._is_pumping = False
        self._last_tick = self._measured_at = 0.0
        self._transferred_at = 0.0  # when a slow disk last made this peer transfer leadership
        self._connected: Config | None = None
        self._published: tuple[str, int] | None = None
        self._last_leader = ""

    # -- starting ---------------------------------------------------------------------------

    def on_start(self) -> None:
        """Read the log from disk; messages are queued until that is done."""
        self.actor_inbox.suspended = True
        self.start_task(self._open())

    async def _open(self) -> None:
        disk, journal = self._ports.disk, self.replica.journal
        try:
            await self.on_disk(lambda done: disk.submit([], done))  # after the writes of the previous incarnation
            opened = journal.open()
            mark = self.committed.read() if self.committed is not None else Mark()
            await self.on_disk(lambda done: disk.submit(journal.settle(), done))
        except (DamagedLogError, DiskError) as error:
            self.system.fatal(error)  # restarting the actor does not repair the file
            return
        self._begin(opened, mark)

    def _begin(self, opened: Opened, mark: Mark) -> None:
        """Start Raft with the state that was read from disk."""
        replica = self.replica
        config = opened.meta.config if opened.meta is not None else Config(frozenset())
        draw, settings = self._ports.rng.below, replica.settings
        raft = self._raft_class(replica.machine, config, opened.log, opened.hard_state, draw, settings.raft)
        replica.pumped_at = self.now()
        replica.raft, replica.store, replica.is_up = raft, opened.store, True
        self.snapshots.note_stored(opened.log.snapshot_index, opened.store.revision, opened.store.was_compact)
        if self.committed is not None:
            self.committed.begin(mark)
        if config.voters == {replica.machine}:
            for _ in range(settings.raft.election_ticks * 2):  # the only voter: it needs no votes of others
                if raft.role is Role.FOLLOWER:
                    raft.tick()
        self._last_tick = self.now()
        self.every(settings.tick_s, self._tick)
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
        """The Raft peer of another machine."""
        if machine == EXTERNAL:
            return self._external()
        return self._router.ref(machine, "raft", lane)

    def _external(self) -> Any:
        """This host's access to the external store that votes."""
        return self.system.find("etcd") or self._router.ref(EXTERNAL, "raft")  # without it, no message arrives

    def on_disk(self, submit: Callable[[DiskDone], None]) -> Wait[None]:
        """Wait for a batch of disk operations: ``submit(done)`` begins it.  Raises :class:`DiskError`."""
        return self.outcome(lambda done: submit(lambda error: done(None, error)))

    def kick(self) -> None:
        """Run the main loop after the messages that are already queued."""
        if not self._is_pumping:
            self._is_pumping = True
            self.actor_inbox.push(_PUMP)

    # -- time ---------------------------------------------------------------------------------

    def _tick(self) -> None:
        now = self.now()
        gap = now - self._last_tick
        self._last_tick = now
        while self.replica.heard:  # their messages may still be in the mailbox
            self.replica.raft.heard_from(*self.replica.heard.popitem())
        if not self.snapshots.installing:
            self.replica.raft.tick()
            self.membership.tick(now)
        self.expiry.tick(gap)
        self.compaction.tick(now)
        self.packing.tick(now)
        self._check_disk(now)
        self._check_lateness(now)
        if self.committed is not None:
            self.committed.tick(now)
        if now - self._measured_at >= MEASURE_S:
            self._measured_at = now
            self._follow_round_trip()
            report_problems(self.system.problems, self.replica, self.log_writer.stalled_for(now))
        self.proposals.fail_overdue(now)
        self.reads.fail_overdue(now)
        self.snapshots.abandon_idle(now)
        self.kick()

    def _follow_round_trip(self) -> None:
        """Adapt the timings to the leader's distance; the leader and candidates take the farthest voter."""
        raft = self.replica.raft
        peers = {raft.leader} if raft.leader and not self.replica.leads else raft.config.hosts - {raft.id}
        round_trip = max(map(self._ports.net.round_trip_s, peers), default=0.0)
        raft.set_election_ticks(round(distance.election_s(round_trip) / self.replica.settings.tick_s))
        if self.replica.leads:
            ttl_ms = distance.lease_ms(round_trip)
            self.expiry.presence.patience_s = ttl_ms / 1000
            self.expiry.extend(distance.leases_to_extend(self.replica.store, ttl_ms), ttl_ms)

    def _check_disk(self, now: float) -> None:
        """Transfer leadership when this disk stalls and those of a quorum do not."""
        raft = self.replica.raft
        stalled_s = self.log_writer.stalled_for(now)
        raft.lagging = stalled_s > DISK_STALL_S
        patience_s = DISK_STALL_S if self.replica.disk_full else _HAND_OVER_S
        if stalled_s <= patience_s or not self.replica.leads or now - self._transferred_at < DISK_STALL_S:
            return
        if raft.log.commit > raft.log.stable:
            self._transferred_at = now
            logger.warning("the disk has not answered for %g s: transferring leadership", patience_s)
            self._on_transfer(TransferLeadership())

    def _check_lateness(self, now: float) -> None:
        """Transfer leadership after sustained lateness; but first end leases that the successor would start afresh."""
        self._handover.note_run(self.replica.pumped_at, self.replica.leads, self.replica.raft.log.commit)
        successor = self._handover.successor(self.replica.raft, now)
        if successor and not self.expiry.misses_machine():
            self._handover.note_attempt(now)
            name = self.replica.names().get(successor, successor)
            logger.warning("this host is too busy to lead: transferring leadership to %s", name)
            self._on_transfer(TransferLeadership(successor))

    # -- the main loop ------------------------------------------------------------------------

    @handles(_Pump)
    def _pump(self, _: _Pump) -> None:
        self._is_pumping = False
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
                self.applier.apply(ready.committed)
                self.snapshots.save_if_due()
            for context, index in ready.reads:
                self.reads.point(context, index)
            for follower in ready.snapshots:
                self.snapshots.send(follower)
        if self.snapshots.installing:
            self.log_writer.flush()
        if raft.config is not self._connected:
            self._connect()
        self.membership.settle()
        self._publish()
        self.expiry.share()
        self.replica.pumped_at = self.now()

    def _send(self, message: Message) -> None:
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
        if self.snapshots.installing:
            return  # the snapshot replaces the log; Raft tolerates lost messages
        if self.committed is not None and not self.committed.admits(message):
            return
        self.replica.counters.received(message, self.now())
        if message.kind == Kind.HEARTBEAT_REPLY:
            self._handover.note_reply(message, self.now())
        self.replica.raft.step(message)
        self.kick()

    @handles(LinkDown)
    def _on_link_down(self, message: LinkDown) -> None:
        self.replica.heard.pop(message.machine, None)
        self.replica.raft.unreachable(message.machine)
        self.compaction.link_down(message.machine)

    def _connect(self) -> None:
        """Keep links to all members."""
        config = self._connected = self.replica.raft.config
        known = {member: info[1] for member, info in config.info if member in config.everyone}
        known = known or dict(self.replica.settings.seeds)
        known.pop(self.replica.machine, None)
        known.pop(EXTERNAL, None)
        self._ports.net.set_peers(known)

    def _publish(self) -> None:
        """Announce a new leader or term to this host's actors and this peer's parts."""
        replica, raft = self.replica, self.replica.raft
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
        self.kick()
        if replica.leads and replica.quarantine:
            self._on_transfer(TransferLeadership())

    def _restored(self, meta: Meta, store: Store, leader: str) -> None:
        """Continue from a snapshot of the leader that is now on disk."""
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
        """See :mod:`actors.replica.metrics`."""
        return replica_metrics(self.replica, len(self.proposals), len(self.watches))

    # -- writes and reads ---------------------------------------------------------------------

    @handles(Propose)
    def _on_propose(self, message: Propose) -> Promise:
        if not message.blind:
            self.replica.check_quarantine()
        return self.proposals.propose(message)

    @handles(Forward)
    def _on_forward(self, message: Forward) -> bool:
        return self.proposals.take(message)

    @handles(Range)
    def _on_range(self, message: Range) -> Any:
        def read(store: Store) -> Any:
            found = store.range(message.key, message.end, message.revision, message.limit)
            return store.revision, found

        return self._on_query(Query(read, message.linearizable))

    @handles(Query)
    def _on_query(self, message: Query) -> Any:
        self.replica.check_quarantine()
        return self.reads.query(message)

    @handles(ReadIndex)
    def _on_read_index(self, _: ReadIndex) -> Promise:
        promise = Promise()
        if self.replica.leads:
            self.reads.queue(promise.reply, promise.fail, ANSWER_S_MAX)
        else:
            promise.fail(ReplicaError(NO_LEADER, "not the leader"))
        return promise

    @handles(Watch)
    def _on_watch(self, message: Watch) -> Watching:
        self.replica.check_quarantine()
        return self.watches.add(message)

    @handles(WatchProgress)
    def _on_watch_progress(self, message: WatchProgress) -> int:
        return self.watches.progress(message.watch)

    @handles(WatchesProgress)
    def _on_watches_progress(self, message: WatchesProgress) -> list[int]:
        return [self.watches.progress(watch) for watch in message.watches]

    @handles(Unwatch)
    def _on_unwatch(self, message: Unwatch) -> None:
        self.watches.remove(message.watch)

    @handles(Save)
    async def _on_save(self, _: Save) -> list[bytes]:
        self.replica.check_quarantine()
        await self.reads.confirmed(SAVE_S)
        return await self.snapshots.back_up()

    @handles(WantSnapshot)
    def _on_want_snapshot(self, message: WantSnapshot) -> None:
        self.snapshots.send(message.member)

    @handles(SnapshotChunk)
    def _on_snapshot_chunk(self, message: SnapshotChunk) -> int | Promise:
        if self.committed is not None and self.committed.has_diverged:
            raise ReplicaError(CORRUPT, DIVERGED)
        return self.snapshots.take(message)

    # -- leases -------------------------------------------------------------------------------

    @handles(KeepAlive)
    async def _on_keep_alive(self, message: KeepAlive) -> Any:
        if not self.replica.leads:
            return await self._ask_leader(message)
        return await self.expiry.keep_alive(message.leases)

    @handles(TimeToLive)
    async def _on_time_to_live(self, message: TimeToLive) -> Any:
        if not self.replica.leads:
            return await self._ask_leader(message)
        return self.expiry.time_to_live(message.lease)

    @handles(Silent)
    def _on_silent(self, message: Silent) -> set[int]:
        return self.expiry.overdue(message.seconds, message.share)

    async def _ask_leader(self, message: Any) -> Any:
        """Forward a request to the leader; raises :class:`ReplicaError` with the leader's reason."""
        leader = self.replica.raft.leader
        if not leader:
            raise ReplicaError(NO_LEADER, "no leader is known")
        try:
            return await self.ask(self.peer(leader), message, RELAY_S)
        except Exception as error:
            if isinstance(error, RemoteError) and error.code in REFUSALS:
                raise ReplicaError(error.code, str(error)) from None
            raise ReplicaError(NO_LEADER, f"the leader did not answer: {error}") from None

    # -- membership ---------------------------------------------------------------------------

    @handles(ChangeConfig)
    async def _on_change_config(self, message: ChangeConfig) -> Any:
        if self.replica.leads:
            return await self.membership.change(message)
        return await self._ask_leader(ForwardedChange(message.change, message.member, list(message.info)))

    @handles(ForwardedChange)
    async def _on_forwarded_change(self, message: ForwardedChange) -> Any:
        name, address, url = message.info
        return await self._on_change_config(ChangeConfig(message.change, message.member, (name, address, url)))

    @handles(StillMember)
    async def _on_still_member(self, message: StillMember) -> int:
        return await self.membership.removed_at(message.member)

    @handles(TransferLeadership)
    def _on_transfer(self, message: TransferLeadership) -> None:
        raft = self.replica.raft
        if not self.replica.leads:
            return
        hosts = ((p.match, peer) for peer, p in raft.progress.items() if p.active and peer in raft.config.hosts)
        target = message.to or max(hosts, default=(0, ""))[1]
        if target:
            raft.transfer(target)
            self.kick()

    # -- health -------------------------------------------------------------------------------

    @handles(HearsLeader)
    def _on_hears_leader(self, _: HearsLeader) -> bool:
        return self.replica.raft.hears_leader

    @handles(StateHash)
    def _on_state_hash(self, _: StateHash) -> list[int]:
        now_ms = self.replica.log_time_ms()
        return [self.replica.store.revision, self.replica.store.hash, now_ms if self.replica.log_clock.is_known else 0]

    @handles(CompareLog)
    def _on_compare_log(self, message: CompareLog) -> None:
        if self.committed is not None:
            self.committed.compare(message)

    @handles(Quarantine)
    def _on_quarantine(self, message: Quarantine) -> None:
        self.quarantine(message.revision)

    def quarantine(self, revision: int) -> None:
        """Refuse clients, because this store differs from the majority's.  The peer still replicates the log."""
        if not self.replica.quarantine:
            self.replica.quarantine = (
                f"this peer's store differs from the others' at revision {revision}: it serves nobody; "
                "start its host again, with --resync if that does not help"
            )
            logger.critical("%s", self.replica.quarantine)
            self._on_transfer(TransferLeadership())

    @handles(Status)
    def _on_status(self, _: Status) -> ReplicaStatus:
        return self.replica.status()
