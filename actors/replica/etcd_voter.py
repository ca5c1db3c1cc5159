"""The voter that keeps the cluster's log and vote in etcd.

Every host has this actor, for its own Raft peer alone: it answers that peer's messages as another peer would, by
the rules of ``argosy_core/store/external.py``.  etcd's transactions decide between hosts.  A peer that lacks entries
when it asks for the vote gets them from here, so the cluster keeps working as long as one host is left.

Its parts monitor etcd: whether it accepts writes (``etcd_health.py``), and whether it has lost any
(``etcd_survey.py``).

Keys, below ``/argosy/CLUSTER/`` unless another prefix is configured: ``voter`` (the record), ``leader`` (exists while
the leader renews its lease), ``log/INDEX``, ``more/INDEX/PIECE`` and ``snapshots/INDEX/PIECE``.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import Any

import msgspec
from msgspec.structs import replace

from argosy_core.store import external, snapshot
from argosy_core.store.codec import decode, encode
from argosy_core.store.external import LogRecord
from argosy_core.store.messages import Kind, Message
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import QUIET, Raft
from argosy_core.store.raftlog import Entry
from argosy_core.store.wal import DamagedLogError
from kernel.actor import Actor, AskTimeout, handles
from kernel.errors import ArgosyError, ExpectedError
from kernel.mailbox import Promise
from kernel.ports.protocols import Etcd, EtcdChange, EtcdError, EtcdPair, EtcdRange
from transport.router import LinkDown, Router

from .committed import CompareLog
from .etcd_health import EtcdHealth
from .etcd_survey import Survey
from .messages import (
    NO_LEADER,
    Forward,
    ForwardedChange,
    HearsLeader,
    KeepAlive,
    LeaderChanged,
    Quarantine,
    ReadIndex,
    ReplicaError,
    SnapshotChunk,
    StateHash,
    StillMember,
    TimeToLive,
    WantSnapshot,
)
from .snapshots import CHUNK_S, IN_USE
from .state import Replica

logger = logging.getLogger("argosy.raft")

#: Seconds that a leader stays the leader without renewing its lease, and between two renewals.
LEASE_S = 2
RENEW_S = 0.6
#: Seconds that another host has to say whether it hears the leader.
HEARS_S = 0.25
#: Seconds for which their answers stay valid: long enough for the vote that follows a pre-vote.
GONE_S = 1.0
#: Bytes of one key of the log: a request to etcd has at most 1.5 MiB.
PIECE_BYTES = 1024 * 1024
#: Bytes of entries that are written together although they came in two messages.
JOINED_BYTES_MAX = PIECE_BYTES // 2
#: Bytes, and entries, of log after which the leader sends a new snapshot, if that is no larger than the log.
SNAPSHOT_BYTES = 16 * 1024 * 1024
SNAPSHOT_ENTRIES = 20_000
#: Keys of the log that are read at a time.
BATCHES_AT_ONCE = 16
#: Messages that wait for etcd; Raft sends again what is dropped.
WAITING_MAX = 100
#: Seconds between two checks of etcd, and between two while writes fail.
CHECK_S = 5.0
RECHECK_S = 1.0
#: Messages that are answered; the others are for peers that follow a leader.
_ANSWERED = frozenset({Kind.APPEND, Kind.HEARTBEAT, Kind.VOTE, Kind.PRE_VOTE})
_VOTES = frozenset({Kind.VOTE, Kind.PRE_VOTE})


class _PeerRestarts(ExpectedError):
    """The Raft peer that has sent a message does not wait for the answer any more."""


class _Keys:
    """Names of the keys of one cluster."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix
        self.record = f"{prefix}/voter".encode()
        self.leader = f"{prefix}/leader".encode()
        self.probe = f"{prefix}/probe".encode()  # it never exists

    def log(self, index: int) -> bytes:
        """Entries from an index on, as they were appended together."""
        return self._name("log", index, None)

    def more(self, index: int, piece: int | None = None) -> bytes:
        """A further piece of them, if they are too long for one key."""
        return self._name("more", index, piece)

    def snapshot(self, index: int, piece: int | None = None) -> bytes:
        """A snapshot, or one piece of it."""
        return self._name("snapshots", index, piece)

    def _name(self, kind: str, index: int, piece: int | None) -> bytes:
        return f"{self._prefix}/{kind}/{index:016d}{'' if piece is None else f'/{piece:08d}'}".encode()


class _Known:
    """What etcd had when it was last asked."""

    def __init__(self, record: EtcdPair | None, leader: EtcdPair | None) -> None:
        self.record = msgspec.json.decode(record.value, type=LogRecord) if record is not None else LogRecord()
        self.revision = record.revision if record is not None else 0
        self.leader = leader.value.decode() if leader is not None else ""
        self.leader_revision = leader.revision if leader is not None else 0


class EtcdVoter(Actor):
    """Answers the Raft messages of this host's peer with transactions in etcd."""

    def __init__(self, machine: str, prefix: str, etcd: Etcd, raft_ref: Any, router: Router) -> None:
        super().__init__()
        self._router = router
        #: revision at which a leader was elected that most hosts have lost, and until when that holds
        self._gone = 0, 0.0
        self._machine = machine
        self._keys = _Keys(prefix)
        self._etcd = etcd
        self._raft = raft_ref
        self._known: _Known | None = None
        self._lease = 0
        self._renewed = 0.0
        self._waiting: deque[tuple[Message | SnapshotChunk, Promise]] = deque()
        self._is_working = False
        self._pieces = 0  # of the snapshot that the leader sends
        self._failed = False
        self._health = EtcdHealth(self, etcd, self._keys.probe)
        self._survey = Survey(self, router)

    def on_start(self) -> None:
        """Start monitoring etcd."""
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)
        self.start_task(self._keep_checking())

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        if not message.leading:
            self._health.clear("entries")
        if message.leader not in ("", EXTERNAL):
            self._survey.leader_found()

    async def _keep_checking(self) -> None:
        due = 0.0
        while True:
            await self.sleep(RECHECK_S)
            view: Replica | None = self._raft.view
            if view is not None and view.is_up and (self._health.is_failing or self.now() >= due):
                due = self.now() + CHECK_S
                await self._check(view.raft)

    async def _check(self, raft: Raft) -> None:
        """Report an etcd that accepts no writes, or whose log is not the one that this host has applied."""
        self._health.is_needed = EXTERNAL in raft.config.voters
        if EXTERNAL in raft.config.everyone:
            await self._health.probe()
        else:
            self._health.clear("probe")
            self._health.clear("entries")
        if _votes_alone(raft):
            index = raft.log.commit
            term = raft.log.term(raft.log.commit)
            try:
                self._raft.tell(CompareLog((await self._fetch()).record, index, term))
            except EtcdError, msgspec.DecodeError:
                return

    # -- messages of the Raft peer ------------------------------------------------------------------

    @handles(Message)
    def _on_message(self, message: Message) -> None:
        if message.kind not in _ANSWERED or (message.context == QUIET and message.kind == Kind.APPEND):
            return
        if message.kind != Kind.APPEND:  # the newest message supersedes the earlier ones
            self._waiting = deque(item for item in self._waiting if not _is_outdated(item[0], message))
        self._add(message)

    @handles(SnapshotChunk)
    def _on_chunk(self, message: SnapshotChunk) -> Promise:
        return self._add(message)

    def _add(self, message: Message | SnapshotChunk) -> Promise:
        promise = Promise()
        if len(self._waiting) < WAITING_MAX:
            self._waiting.append((message, promise))
            if not self._is_working:
                self._is_working = True
                self.start_task(self._work())
        else:
            promise.fail(ReplicaError("busy", f"waiting_max: {WAITING_MAX} messages wait for etcd"))
        return promise

    @handles(Forward, ForwardedChange, KeepAlive, ReadIndex, StateHash, StillMember, TimeToLive)
    def _on_request(self, _: Any) -> None:
        """Refuse requests for the leader: a peer takes this voter for one while it receives missing entries."""
        raise ReplicaError(NO_LEADER, "no host leads now")

    @handles(Quarantine)
    def _on_quarantine(self, _: Quarantine) -> None:
        """Ignore it: this voter has no store."""

    async def _work(self) -> None:
        """Answer one message after the other."""
        while self._waiting:
            message, promise = self._waiting.popleft()
            while self._waiting and (both := _joined(message, self._waiting[0][0])) is not None:
                message = both
                self._waiting.popleft()
            try:
                if isinstance(message, SnapshotChunk):
                    promise.reply(await self._keep(message))
                elif message.kind in _VOTES:
                    await self._vote(message)
                else:
                    await self._follow(message)
                self._failed = False
            except _PeerRestarts:
                continue
            except (EtcdError, DamagedLogError, msgspec.DecodeError) as error:
                self._known = None
                promise.fail(ReplicaError(NO_LEADER, str(error)))
                if not self._failed:
                    logger.warning("the store in etcd cannot be used now: %s", error)
                self._failed = True
        self._is_working = False

    @property
    def _replica(self) -> Replica:
        view: Replica | None = self._raft.view
        if view is None or not view.is_up:
            raise _PeerRestarts
        return view

    def _reply(self, message: Message) -> None:
        self._raft.tell(message)

    # -- etcd ---------------------------------------------------------------------------------------

    async def _read(self, *ranges: EtcdRange) -> list[list[EtcdPair]]:
        found: list[list[EtcdPair]] = await self.outcome(lambda done: self._etcd.read(list(ranges), done))
        return found

    async def _fetch(self) -> _Known:
        record, leader = await self._read(EtcdRange(self._keys.record), EtcdRange(self._keys.leader))
        return _Known(record[0] if record else None, leader[0] if leader else None)

    async def _refresh(self) -> _Known:
        """Read the record again, and cache it."""
        self._known = await self._fetch()
        return self._known

    async def _write(
        self,
        unchanged: tuple[tuple[bytes, int], ...],
        puts: tuple[tuple[bytes, bytes, int], ...],
        deletes: tuple[tuple[bytes, bytes], ...] = (),
    ) -> int:
        """The revision of the change; 0 if it was not made."""
        change = EtcdChange(unchanged, puts, deletes)
        revision: int = await self.outcome(lambda done: self._etcd.change(change, done))
        return revision

    async def _change(
        self,
        known: _Known,
        record: LogRecord,
        *puts: tuple[bytes, bytes, int],
        deletes: tuple[tuple[bytes, bytes], ...] = (),
    ) -> bool:
        """Replace the record, and make other changes with it; false if another host has changed it meanwhile."""
        self._known = None
        own = (self._keys.record, msgspec.json.encode(record), 0)
        revision = await self._write(((self._keys.record, known.revision),), (own, *puts), deletes)
        if revision:
            known.record = record
            known.revision = revision
            self._known = known
        return bool(revision)

    # -- votes --------------------------------------------------------------------------------------

    async def _vote(self, request: Message) -> None:
        """Answer a candidate; help it if it lacks entries and nobody leads."""
        while True:
            known = await self._refresh()
            is_granted = external.grants(known.record, known.leader, request)
            if not is_granted and external.grants(known.record, "", request):
                is_granted = await self._is_gone(known)
            if is_granted and _votes_alone(self._replica.raft):
                if not self._survey.is_valid:
                    await self._survey.take(self._replica.status(), known.record)
                    continue  # the answers are compared with a record that is read after them
                logs = self._survey.logs.values()
                if not known.record.is_incomplete and external.has_lost(known.record, logs):
                    await self._note_loss(known, max(log.term for log in logs))
                    continue
                is_granted = self._survey.allows(known.record, request)
            if not is_granted or request.kind == Kind.PRE_VOTE or await self._elect(known, request.term):
                break
        term = request.term if is_granted or request.kind == Kind.VOTE else known.record.term
        reply = Kind.VOTE_REPLY if request.kind == Kind.VOTE else Kind.PRE_VOTE_REPLY
        self._reply(Message(reply, EXTERNAL, self._machine, max(term, known.record.term), reject=not is_granted))
        lacks_entries = (request.log_term, request.index) < (known.record.last_term, known.record.last)
        if lacks_entries and not known.leader:
            await self._bring_up_to_date(known.record)

    async def _note_loss(self, known: _Known, term: int) -> None:
        """Mark the record as incomplete.  That ends every term up to ``term``, so no leader can continue."""
        self._survey.expire()
        leader = (self._keys.leader, self._keys.leader + b"\0")
        if await self._change(known, known.record.after_loss(term), deletes=(leader,)):
            logger.warning(
                "etcd has lost committed entries: it was restored from a backup, or its keys were deleted; "
                "the host with the newest log writes them back once all hosts answer"
            )

    async def _is_gone(self, known: _Known) -> bool:
        """Whether most hosts have lost the leader: then its lease need not end first."""
        if self._gone[0] != known.leader_revision or self.now() > self._gone[1]:
            hosts = self._replica.raft.config.hosts
            others = [self._router.ref(host, "raft") for host in sorted(hosts - {self._machine, known.leader})]
            answers = await self.ask_all([(host, HearsLeader()) for host in others], HEARS_S)
            if 1 + answers.count(False) <= len(hosts) // 2:
                return False
            self._gone = known.leader_revision, self.now() + GONE_S
        return True

    async def _elect(self, known: _Known, term: int) -> bool:
        """Give this host the vote, and leadership for the time of a lease."""
        record = replace(known.record, term=term, vote=self._machine)
        lease = await self._new_lease()
        if not await self._change(known, record, (self._keys.leader, self._machine.encode(), lease)):
            return False
        known.leader = self._machine
        return True

    async def _new_lease(self) -> int:
        lease: int = await self.outcome(lambda done: self._etcd.grant(LEASE_S, done))
        self._lease, self._renewed = lease, self.now()
        return lease

    async def _stay_leader(self, known: _Known) -> None:
        """Renew the lease of the leader, which is this host."""
        if self.now() - self._renewed < RENEW_S and known.leader == self._machine:
            return
        self._renewed = self.now()
        lease = self._lease
        if known.leader == self._machine and lease:
            if await self.outcome(lambda done: self._etcd.keep_alive(lease, done)):
                return
        lease = await self._new_lease()
        if await self._change(known, known.record, (self._keys.leader, self._machine.encode(), lease)):
            known.leader = self._machine

    # -- the leader's entries -------------------------------------------------------------------------

    async def _follow(self, message: Message) -> None:
        """Answer the leader; what changes nothing is compared with the record as it is now."""
        known = self._known
        is_fresh = False
        while True:
            if known is None:
                known = await self._refresh()
                is_fresh = True
            record = known.record.in_term(message.term)
            if message.term < record.term:
                if is_fresh:
                    self._reply(_refusal(message, record, 0))
                    return
                known = None
                continue
            if message.kind == Kind.HEARTBEAT and is_fresh and message.commit > record.last:
                await self._note_loss(known, message.term)  # a heartbeat commits only what its receiver has confirmed
                known = None
                continue
            merged = external.merge(record, message) if message.kind == Kind.APPEND else None
            if merged is not None and merged.entries:
                if await self._append_watched(known, merged):
                    break
                known = None
            elif record is not known.record:
                known = known if await self._change(known, record) else None
            elif is_fresh:
                break
            else:
                known = None
        if message.kind == Kind.HEARTBEAT:
            self._reply(_answer(Kind.HEARTBEAT_REPLY, message, record.last, message.context))
        elif merged is None:
            self._reply(_refusal(message, record, record.hint(message.index, message.log_term)))
        else:
            self._reply(_answer(Kind.APPEND_REPLY, message, merged.last))
        await self._stay_leader(known)
        if _wants_snapshot(known.record, self._replica.store.size):
            self._raft.tell(WantSnapshot(EXTERNAL))

    async def _append_watched(self, known: _Known, merged: external.Merged) -> bool:
        """As :meth:`_append`; failures that persist become a problem of this host."""
        try:
            is_written = await self._append(known, merged)
        except EtcdError as error:
            self._health.failed("entries", error)
            raise
        self._health.clear("entries")
        return is_written

    async def _append(self, known: _Known, merged: external.Merged) -> bool:
        """Write entries; false if another host has changed the record meanwhile."""
        keys = self._keys
        first = merged.first
        last = known.record.last
        data = encode([list(entry) for entry in merged.entries])
        pieces = [data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES)]
        for number, piece in enumerate(pieces[1:], 1):  # they count once the first one is there
            await self._write((), ((keys.more(first, number), piece, 0),))
        stale = ((keys.log(first + 1), keys.log(last + 1)),) if first <= last else ()
        value = len(pieces).to_bytes(2) + pieces[0]
        return await self._change(known, merged.record, (keys.log(first), value, 0), deletes=stale)

    # -- snapshots ----------------------------------------------------------------------------------

    async def _keep(self, message: SnapshotChunk) -> int:
        """Keep a piece of the leader's snapshot; with the last one it replaces the log before it."""
        if not message.offset:
            if not await self._begin_snapshot(message):
                return IN_USE
            self._pieces = 0
        key = self._keys.snapshot(message.index, self._pieces)
        await self._write((), ((key, message.data, 0),))
        self._pieces += 1
        if not message.last:
            return message.offset + len(message.data)
        [first] = await self._read(EtcdRange(self._keys.snapshot(message.index, 0)))
        if not first:
            raise EtcdError("etcd has lost the beginning of the snapshot")
        term = snapshot.head("the snapshot in etcd", first[0].value).term
        while True:
            known = await self._refresh()
            if message.term < known.record.term:
                raise EtcdError("another host leads")
            if message.index <= known.record.snapshot:
                return IN_USE
            record = known.record.in_term(message.term).with_snapshot(message.index, term, self._pieces)
            # entries that did not fit were never committed: no reader may find them behind newer ones
            last = record.last
            was = known.record.last
            stale = ((self._keys.log(last + 1), self._keys.log(was + 1)),) if last < was else ()
            if await self._change(known, record, deletes=stale):
                break
        await self._forget(message.index)
        return IN_USE

    async def _begin_snapshot(self, message: SnapshotChunk) -> bool:
        """Remove the pieces of snapshots that were never completed; false if this one is not needed."""
        known = await self._refresh()
        if message.term < known.record.term:
            raise EtcdError("another host leads")
        if message.index <= known.record.snapshot:
            return False
        incomplete = (self._keys.snapshot(known.record.snapshot + 1), self._keys.snapshot(message.index))
        await self._write(((self._keys.record, known.revision),), (), (incomplete,))
        return True

    async def _batch_at(self, index: int) -> int:
        """The index at which the batch with an entry begins; 0 if there is none.

        etcd reads a whole range in order to sort it, so the search begins with a short one.
        """
        reach = 1
        while True:
            start = max(index + 1 - reach, 0)
            [found] = await self._read(EtcdRange(self._keys.log(start), self._keys.log(index + 1), 1, backwards=True))
            if found or not start:
                return _index_of(found[0].key) if found else 0
            reach *= 4

    async def _forget(self, index: int) -> None:
        """Remove what a snapshot replaces: older snapshots, and entries up to its index."""
        first = await self._batch_at(index + 1)
        names = ((self._keys.snapshot, index), (self._keys.log, first), (self._keys.more, first))
        await self._write((), (), tuple((name(0), name(end)) for name, end in names))

    # -- to a peer that lacks entries -----------------------------------------------------------------

    async def _bring_up_to_date(self, record: LogRecord) -> None:
        """Send this host's peer the entries that it lacks, so that it can win the vote."""
        raft = self._replica.raft
        if not _votes_alone(raft):
            return  # others vote as well: entries here need not be committed
        term = max(record.term, raft.term)
        at = min(raft.log.last_index, record.last)
        while at > max(record.snapshot, raft.log.snapshot_index) and raft.log.term(at) != record.term_at(at):
            at -= 1
        if not record.matches(at, raft.log.term(at)):
            if not record.snapshot or not await self._give_snapshot(record, term):
                return
            at = record.snapshot
        while at < record.last:
            entries = await self._entries_after(at, record)
            if not entries:
                return  # a new leader has replaced them
            before = record.term_at(at)
            self._reply(Message(Kind.APPEND, EXTERNAL, self._machine, term, at, before, 0, tuple(entries)))
            at += len(entries)
        self._raft.tell(LinkDown(EXTERNAL))  # it does not lead: an election may begin

    async def _give_snapshot(self, record: LogRecord, term: int) -> bool:
        offset = 0
        for number in range(record.pieces):
            [found] = await self._read(EtcdRange(self._keys.snapshot(record.snapshot, number)))
            if not found:
                return False
            data = found[0].value
            is_last = number == record.pieces - 1
            chunk = SnapshotChunk(EXTERNAL, term, record.snapshot, offset, is_last, data)
            try:
                await self.ask(self._raft, chunk, CHUNK_S)
            except (ArgosyError, AskTimeout) as error:
                logger.info("the snapshot in etcd was not installed: %s", error)
                return False
            offset += len(data)
        return True

    async def _entries_after(self, index: int, record: LogRecord) -> list[Entry]:
        """Some entries that follow ``index``; none if the log has changed since ``record``."""
        first = await self._batch_at(index + 1)
        if not first:
            return []
        [batches] = await self._read(EtcdRange(self._keys.log(first), self._keys.log(record.last + 1), BATCHES_AT_ONCE))
        entries: list[Entry] = []
        for batch in batches:
            data = batch.value[2:]
            for number in range(1, int.from_bytes(batch.value[:2])):
                [piece] = await self._read(EtcdRange(self._keys.more(_index_of(batch.key), number)))
                data += piece[0].value if piece else b""
            del entries[_index_of(batch.key) - first :]  # it replaces what follows
            entries += [(term, kind, content) for term, kind, content in decode(data)]
        return entries[index + 1 - first :]


def _votes_alone(raft: Raft) -> bool:
    """Whether etcd is the only voter, and has therefore confirmed every committed entry."""
    return raft.config.voters == {EXTERNAL} and not raft.config.outgoing


def _wants_snapshot(record: LogRecord, store_bytes: int) -> bool:
    """Whether a snapshot is due.  It replaces a log of at least its own size, so it at most doubles what is written."""
    is_long = record.size > SNAPSHOT_BYTES or record.last - record.snapshot > SNAPSHOT_ENTRIES
    return not record.snapshot or (is_long and record.log_bytes >= store_bytes)


def _index_of(key: bytes) -> int:
    """The index in the name of a key of the log."""
    return int(key.rpartition(b"/")[2])


def _is_outdated(earlier: Message | SnapshotChunk, later: Message) -> bool:
    """Whether a message that waits needs no answer any more."""
    return isinstance(earlier, Message) and (earlier.kind == later.kind or earlier.term < later.term)


def _joined(first: Message | SnapshotChunk, second: Message | SnapshotChunk) -> Message | None:
    """Two appends as one, if the entries of the second follow those of the first and both fit into one key."""
    if not (isinstance(first, Message) and isinstance(second, Message) and first.entries and second.entries):
        return None
    follows = second.index == first.index + len(first.entries) and second.term == first.term
    entries = first.entries + second.entries
    fits = sum(len(entry[2]) for entry in entries) < JOINED_BYTES_MAX
    return replace(first, entries=entries) if follows and fits else None


def _answer(kind: int, to: Message, index: int, context: int = 0) -> Message:
    return Message(kind, EXTERNAL, to.frm, to.term, index, context=context)


def _refusal(to: Message, record: LogRecord, hint: int) -> Message:
    """The logs differ before these entries, or the leader's term is over."""
    return Message(
        Kind.APPEND_REPLY, EXTERNAL, to.frm, record.term, to.index, record.term_at(hint), reject=True, hint=hint
    )
