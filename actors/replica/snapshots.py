"""Makes, sends and installs snapshots, a little at a time.

A part of the Raft peer.  No snapshot is held whole: pieces go from the store to the disk or to a
follower as they are read, and from the leader into a new store and to the disk as they arrive.  So
heartbeats and writes continue meanwhile, and a full disk delays only snapshots.

A snapshot is made after about 100,000 entries or 64 MB of log, and less often in a large store or with a long history.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import closing

from argosy_core.store import snapshot
from argosy_core.store.image import Image
from argosy_core.store.journal import part_name
from argosy_core.store.keyspace import HISTORY_REVISIONS
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Config, Kind, Message
from argosy_core.store.snapshot import Meta
from argosy_core.store.store import Store
from argosy_core.store.wal import DamagedLogError
from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from kernel.ports.protocols import DiskError
from kernel.task import Wait
from kernel.time_share import TimeShare
from transport.errors import RemoteError
from transport.router import BULK

from . import formats
from .messages import NO_SPACE, OVERLOADED, ReplicaError, SnapshotChunk
from .state import Replica, Runtime

logger = logging.getLogger("argosy.raft")

#: Seconds between two slices of work, and seconds that a follower has to accept a chunk.
SLICE_S = 0.002
CHUNK_S = 10.0
#: Bytes from which chunks are written although there is time for more: the log waits for the same disk.
WRITE_BYTES = 2 * 1024 * 1024
#: Snapshots that are read from the store at one time: one for the disk, the others for followers.
IMAGES_MAX = 4
#: Backups that are made at one time; each is held whole.
BACKUPS_MAX = 2
#: Seconds after which a snapshot that found no disk space is tried again.
ROOM_S = 10.0
#: Seconds after which an incomplete snapshot is given up: longer than a sender waits for an answer.
IDLE_S = 2 * CHUNK_S
#: Bytes of log that are kept for a follower while a snapshot is being sent to it.
HELD_BYTES_MAX = 256 * 1024 * 1024
#: Entries that are dropped from the log in one turn.
DROPPED_ENTRIES_MAX = 10_000
#: A snapshot is due when the log has grown by the store's size.  The log stays in memory: beyond so many bytes, it is
#: due at that size divided by the other number.
LOG_BYTES = 256 * 1024 * 1024
SHARE_OF_STORE = 4
#: The answer to a chunk when everything up to the snapshot's index is in use.
IN_USE = -1
#: The code with which hosts of every version refuse a snapshot that they cannot read.
UNREADABLE = "damaged"


def log_bytes_due(store_bytes: int) -> int:
    """The bytes of log after which a store of this size is worth writing again."""
    return max(min(store_bytes, LOG_BYTES), store_bytes // SHARE_OF_STORE)


class _Incoming:
    """A snapshot that is arriving."""

    def __init__(self, term: int, index: int) -> None:
        self.term = term
        self.index = index
        self.part = part_name(index, received=True)
        self.size = 0
        self.reader = snapshot.Reader("the snapshot sent by the leader")
        self.heard = 0.0  # when the last piece came
        self.promises: list[Promise] = []  # answers to the chunk that is being written, and to its duplicates

    def settle(self, answer: int | BaseException) -> None:
        """Answer the chunk."""
        promises = self.promises
        self.promises = []
        for promise in promises:
            if isinstance(answer, BaseException):
                promise.fail(answer)
            else:
                promise.reply(answer)


class Snapshots:
    """The snapshots that this peer is writing to disk, sending to followers, or receiving from the leader."""

    def __init__(self, replica: Replica, runtime: Runtime, installed: Callable[[Meta, Store, str], None]) -> None:
        """``installed(meta, store, leader)`` is called once a snapshot of the leader is durable."""
        self._replica = replica
        self._runtime = runtime
        self._installed = installed
        self.index = 0  # of the newest snapshot on disk
        self._saving = 0  # of the one that is being written
        self._written = 0  # bytes of log when the newest snapshot was begun
        self._no_room_until = 0.0
        self._backups = 0
        self._sending: dict[tuple[str, int], int] = {}  # index of the snapshot, by follower and our term
        self._refused_until: dict[str, float] = {}  # followers whose disk was full
        self._needs_plain: set[str] = set()  # followers that have refused the compact format, as 0.11.0 may on trial
        self._incoming: _Incoming | None = None
        #: from the last chunk until its store is in use, this peer takes no part in Raft
        self.installing = False
        self._log_idle: Promise | None = None

    def note_stored(self, index: int, revision: int) -> None:
        """Note that a snapshot is on the disk."""
        if index >= self.index:
            self.index = index
            self._replica.snapshot_revision = revision

    def _meta(self) -> Meta:
        raft = self._replica.raft
        applied = raft.log.applied
        return Meta(applied, raft.log.term(applied), raft.config_at(applied))

    async def back_up(self) -> list[bytes]:
        """The store as it is now, as chunks of a snapshot; raises :class:`ReplicaError`."""
        if self._backups >= BACKUPS_MAX:
            raise ReplicaError(OVERLOADED, f"backups_max: {BACKUPS_MAX} backups are being made already")
        self._backups += 1
        chunks = []
        image = Image(self._replica.store, with_history=False)  # a restore would discard it
        try:
            for chunk, _ in snapshot.chunks(Meta(0, 0, Config(frozenset())), image):
                chunks.append(chunk)
                await self._runtime.sleep(SLICE_S)
        finally:
            self._backups -= 1
        return chunks

    # -- to disk -----------------------------------------------------------------------------

    def save_if_due(self) -> None:
        """Write a snapshot when enough was applied since the last one."""
        replica = self._replica
        settings = self._replica.settings
        entries = replica.raft.log.applied - self.index
        written = replica.journal.bytes_written - self._written
        is_long = written >= settings.snapshot_bytes and written >= log_bytes_due(replica.store.size)
        # a snapshot contains the history: at fixed intervals, the cost of a write would grow with it
        entries_due = max(settings.snapshot_entries, (len(replica.store.events) - HISTORY_REVISIONS) // 2)
        due = entries and (entries >= entries_due or is_long or formats.is_rewriting(replica))
        if due and not self._saving and not self.installing and self._runtime.now() >= self._no_room_until:
            self._runtime.start_task(self._save())

    async def _save(self) -> None:
        replica = self._replica
        meta = self._meta()
        self._saving = meta.index
        written_before = self._written
        self._written = replica.journal.bytes_written
        part = part_name(meta.index)
        image = Image(replica.store)
        is_saved = False
        try:
            is_saved = await self._write(meta, image, part)
        except DiskError as error:
            if not error.full:
                self._runtime.system.fatal(error)
                return
            logger.warning("no room for a snapshot, tried again in %g s: %s", ROOM_S, error)
            self._no_room_until = self._runtime.now() + ROOM_S
            self._written = written_before
        if not is_saved:
            replica.journal.drop_part(part)
        if self._saving == meta.index:
            self._saving = 0
        if is_saved:
            self.note_stored(meta.index, image.revision)
            while self._compact_log(meta.index):
                await self._runtime.sleep(SLICE_S)

    async def _write(self, meta: Meta, image: Image, part: str) -> bool:
        """Write a snapshot of this moment; false if one of the leader's was installed meanwhile."""
        log = self._replica.raft.log
        offset = 0
        share = TimeShare(self._runtime, SLICE_S)
        unwritten = b""
        with closing(image), closing(snapshot.chunks(meta, image)) as chunks:
            for chunk, last in chunks:
                unwritten += chunk
                if share.has_time and not last and len(unwritten) < WRITE_BYTES:
                    continue
                await self._write_part(part, offset, unwritten, last)
                offset = offset + len(unwritten)
                unwritten = b""
                await share.pause()
                if self._saving != meta.index:
                    return False
        while log.stable < meta.index:  # the entries before it are still on their way to the disk
            await self._runtime.sleep(SLICE_S)
        if self._saving != meta.index:
            return False
        await self._runtime.on_disk(lambda done: self._replica.journal.publish(meta, part, done))
        return True

    def _write_part(self, part: str, offset: int, data: bytes, last: bool) -> Wait[None]:
        return self._runtime.on_disk(lambda done: self._replica.journal.write_part(part, offset, data, done, last))

    def _compact_log(self, index: int) -> bool:
        """Drop some of the entries that a snapshot has made needless; whether there are more."""
        log = self._replica.raft.log
        settings = self._replica.settings
        keep_from = log.back_from(index, settings.trailing_entries, settings.trailing_bytes)
        sent = min(self._sending.values(), default=keep_from)
        if sent < keep_from:  # the follower that receives that snapshot needs the entries after it
            keep_from = max(sent, log.back_from(index, index, HELD_BYTES_MAX))
        step = min(keep_from, log.snapshot_index + DROPPED_ENTRIES_MAX)
        log.compact(step, log.term(step))
        return step < keep_from

    # -- to a follower -----------------------------------------------------------------------

    def send(self, follower: str) -> None:
        """Send the store of this moment to a follower that lacks entries which are no longer in the log."""
        raft = self._replica.raft
        now = self._runtime.now()
        if (follower, raft.term) in self._sending or not self._replica.leads:
            return  # a leader that was deposed meanwhile must not speak for the next term
        if len(self._sending) >= IMAGES_MAX or now < self._refused_until.get(follower, 0.0):
            raft.snapshot_sent(follower, 0, False)  # tried again after a heartbeat
            return
        self._runtime.start_task(self._send(follower))

    async def _send(self, follower: str) -> None:
        raft = self._replica.raft
        meta = self._meta()
        term = raft.term
        self._sending[follower, term] = meta.index
        self._refused_until.pop(follower, None)
        image = Image(self._replica.store, is_plain=follower == EXTERNAL or follower in self._needs_plain)
        with closing(image), closing(snapshot.chunks(meta, image)) as chunks:
            is_in_use = await self._send_chunks(follower, term, meta.index, chunks)
        if is_in_use:
            self._needs_plain.discard(follower)
        del self._sending[follower, term]
        if self._replica.leads and raft.term == term:
            raft.snapshot_sent(follower, meta.index, is_in_use)
            self._runtime.kick()

    async def _send_chunks(self, follower: str, term: int, index: int, chunks: Iterator[tuple[bytes, bool]]) -> bool:
        """Send all chunks; whether the follower has the snapshot in use then."""
        target = self._runtime.peer(follower, BULK)
        offset = 0
        for chunk, last in chunks:
            message = SnapshotChunk(self._replica.machine, term, index, offset, last, chunk)
            try:
                answer = await self._runtime.ask(target, message, CHUNK_S)
            except Exception as error:  # refused, or the follower or the link to it is down
                report_if_defect(error)
                if isinstance(error, RemoteError) and error.code == NO_SPACE:
                    self._refused_until[follower] = self._runtime.now() + ROOM_S
                elif isinstance(error, RemoteError) and error.code == UNREADABLE:
                    self._needs_plain.add(follower)
                return False
            offset += len(chunk)
            if not self._replica.leads or answer != offset:
                return self._replica.leads and bool(answer == IN_USE)
        return False

    # -- from the leader ---------------------------------------------------------------------

    def take(self, message: SnapshotChunk) -> int | Promise:
        """Accept a chunk; the answer is how many bytes have arrived, or :data:`IN_USE`."""
        replica = self._replica
        raft = self._replica.raft
        if self.installing:
            raise ReplicaError("busy", "a snapshot is being installed")
        raft.step(Message(Kind.SNAPSHOT_DONE, message.leader, replica.machine, message.term))
        self._runtime.kick()
        if message.term < raft.term:
            raise ReplicaError("stale", f"term {message.term} is over")
        if message.index <= raft.log.commit:
            return IN_USE  # nothing in it that is not here
        incoming = self._expected(message)
        incoming.heard = self._runtime.now()
        promise = Promise()
        incoming.promises.append(promise)
        if message.offset < incoming.size:
            return promise  # a duplicate of the chunk that is being written
        try:
            incoming.reader.feed(message.data)
        except DamagedLogError as error:
            self._abandon(incoming, ReplicaError(UNREADABLE, str(error)))
            return promise
        incoming.size += len(message.data)
        self._runtime.start_task(self._write_chunk(incoming, message))
        return promise

    def _expected(self, message: SnapshotChunk) -> _Incoming:
        """The snapshot that a chunk belongs to; raises :class:`ReplicaError` if it cannot be accepted."""
        incoming = self._incoming
        if incoming is not None and (incoming.term, incoming.index) == (message.term, message.index):
            is_duplicate = bool(incoming.promises) and message.offset + len(message.data) == incoming.size
            if is_duplicate or (message.offset == incoming.size and not incoming.promises):
                return incoming
        if incoming is not None and incoming.promises:
            raise ReplicaError("busy", "a chunk of a snapshot is still being written")
        if message.offset:
            raise ReplicaError("stale", "a chunk of a snapshot arrived out of order")
        if self._runtime.now() < self._no_room_until:
            raise ReplicaError(NO_SPACE, "there was no room for a snapshot")
        if incoming is not None and incoming.index != message.index:
            self._replica.journal.drop_part(incoming.part)
        self._incoming = _Incoming(message.term, message.index)
        return self._incoming

    async def _write_chunk(self, incoming: _Incoming, message: SnapshotChunk) -> None:
        raft = self._replica.raft
        try:
            await self._write_part(incoming.part, message.offset, message.data, message.last)
        except DiskError as error:
            if not error.full:
                self._runtime.system.fatal(error)
                return
            self._no_room_until = self._runtime.now() + ROOM_S
            self._abandon(incoming, ReplicaError(NO_SPACE, str(error)))
            return
        if message.term != raft.term or message.index <= raft.log.commit:
            self._abandon(incoming, ReplicaError("stale", "the log has caught up, or another leader sends"))
        elif message.last:
            await self._install(incoming, message.leader)
        else:
            incoming.settle(incoming.size)

    async def _install(self, incoming: _Incoming, leader: str) -> None:
        """Replace the store, once the entries that are being written are on disk: they belong before the snapshot.

        New entries, which belong after it, are not accepted until it is there.
        """
        replica = self._replica
        try:
            meta, store = incoming.reader.finish()
        except DamagedLogError as error:
            self._abandon(incoming, ReplicaError(UNREADABLE, str(error)))
            return
        self._incoming = None
        self.installing = True
        self._saving = 0  # this peer's own snapshot, if one is being written, is out of date
        self._log_idle = Promise()
        self._runtime.kick()
        await self._log_idle
        keeps_log = replica.raft.log.matches(meta.index, meta.term)
        try:
            await self._runtime.on_disk(
                lambda done: replica.journal.publish(meta, incoming.part, done, fresh_log=not keeps_log)
            )
        except DiskError as error:
            self._runtime.system.fatal(error)
            return
        self.installing = False
        self._saving = 0
        self.note_stored(meta.index, store.revision)
        logger.info("installed the leader's snapshot at index %d", meta.index)
        self._installed(meta, store, leader)
        incoming.settle(IN_USE)

    def log_is_idle(self) -> None:
        """No entries are being written, or wait to be."""
        if self._log_idle is not None and not self._replica.raft.has_ready:
            idle = self._log_idle
            self._log_idle = None
            idle.reply()

    def _abandon(self, incoming: _Incoming, error: BaseException) -> None:
        self._incoming = None
        self._replica.journal.drop_part(incoming.part)
        incoming.settle(error)

    def new_term(self) -> None:
        """Handle a change of leader or term: discard an incomplete snapshot of an earlier leader."""
        incoming = self._incoming
        if incoming is not None and incoming.term != self._replica.raft.term and not incoming.promises:
            self._abandon(incoming, ReplicaError("stale", "its term is over"))

    def abandon_idle(self, now: float) -> None:
        """Free the memory of a snapshot whose leader has stopped sending it."""
        incoming = self._incoming
        if incoming is not None and not incoming.promises and now - incoming.heard > IDLE_S:
            self._abandon(incoming, ReplicaError("stale", "the rest of it did not come"))
