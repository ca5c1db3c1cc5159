"""Remembers which entries this host knows to be committed, where Raft does not suffice.  A part of the Raft peer.

Raft guarantees that every leader has all committed entries, so a peer need not store its commit index.  A restored
etcd can elect a leader that lacks some.  A host must then tell them from the uncommitted entries of a former leader,
also after a restart: it keeps a lower bound of its commit index in a file, and follows no leader that contradicts it.

The standby of an only voter keeps the file too. If it restarts after the loss of that voter, nobody tells it the
commit index, and it would judge callers and plan the takeover with the store of its last snapshot.

The file is written in the background, and no write waits for it.
"""

from __future__ import annotations

import logging
import struct
import zlib
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from argosy_core.store import external
from argosy_core.store.external import LogRecord
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Kind, Message
from kernel.ports.protocols import Disk, DiskError

from .state import Replica, Runtime

logger = logging.getLogger("argosy.raft")

FILE: Final = "committed"
#: Seconds between two syncs of the file.  It is written at every tick, which is enough if only the process dies.
SYNC_S: Final = 1.0
DIVERGED: Final = (
    "etcd diverged: it was restored from a backup, and another host has continued the log without writes that this "
    "host has. To keep them, stop all hosts and run `argosy cluster recover` here; to give them up, start this host "
    "with --resync"
)
_FIELDS: Final = struct.Struct("<QQ?")


@dataclass(frozen=True, slots=True)
class CompareLog:
    """To the Raft peer: etcd's record, and an entry that this host knew to be committed before it was read."""

    record: LogRecord
    index: int
    term: int


class Mark(NamedTuple):
    """The content of the file: a committed entry of this host's log, and whether the cluster's log lacks it."""

    entry: int = 0
    term: int = 0
    has_diverged: bool = False

    def dump(self) -> bytes:
        """The fields and their checksum."""
        fields = _FIELDS.pack(*self)
        return fields + zlib.crc32(fields).to_bytes(4, "little")

    @classmethod
    def load(cls, data: bytes) -> Mark:
        """The empty mark if the data is damaged."""
        mark = cls(*_FIELDS.unpack_from(data)) if len(data) >= _FIELDS.size else cls()
        return mark if mark.dump() == data else cls()


class Committed:
    """Keeps the file with this host's commit index, and rejects leaders whose log contradicts it."""

    def __init__(self, replica: Replica, runtime: Runtime, disk: Disk) -> None:
        self._replica = replica
        self._runtime = runtime
        self._disk = disk
        self.has_diverged = False
        self._exists = False
        self._written = self._synced = Mark()
        self._sync_due = 0.0
        self._is_writing = False
        self._on_written = runtime.in_turn(self._wrote)

    @property
    def _is_external(self) -> bool:
        return EXTERNAL in self._replica.raft.config.voters

    @property
    def _is_needed(self) -> bool:
        config = self._replica.raft.config
        return self._is_external or (len(config.voters) == 1 and self._replica.machine in config.learners)

    def read(self) -> Mark:
        """Read the file; raises :class:`DiskError`."""
        self._exists = FILE in self._disk.list()
        return Mark.load(self._disk.read(FILE)) if self._exists else Mark()

    def begin(self, mark: Mark) -> None:
        """Commit what was known to be committed before this start."""
        log = self._replica.raft.log
        if self._is_needed and log.matches(mark.entry, mark.term):
            log.commit_to(mark.entry)
            self._set_diverged(mark.has_diverged)

    def admits(self, message: Message) -> bool:
        """Whether a message may be passed to Raft."""
        raft = self._replica.raft
        if message.kind not in (Kind.APPEND, Kind.HEARTBEAT) or message.term < raft.term:
            return True
        if message.kind == Kind.APPEND and self._is_external and external.replaces_committed(raft.log, message):
            self._set_diverged(True)
        return not self.has_diverged

    def compare(self, message: CompareLog) -> None:
        """Find out whether etcd's log has diverged from this host's, or agrees with it again."""
        record = message.record
        index = message.index
        term = message.term
        if record.contradicts(index, term):
            self._set_diverged(True)
        elif record.matches(index, term) and index == self._replica.raft.log.commit:
            self._set_diverged(False)

    def _set_diverged(self, has_diverged: bool) -> None:
        raft = self._replica.raft
        if has_diverged and not self.has_diverged:
            logger.error("%s", DIVERGED)
            raft.unreachable(raft.leader)
        self.has_diverged = has_diverged
        self._runtime.system.problems.report("etcd-diverged", DIVERGED if has_diverged else "", cannot_write=True)

    def tick(self, now: float) -> None:
        """Bring the file up to date."""
        if self.has_diverged and self._replica.leads and self._is_confirmed():
            self._set_diverged(False)
        if self._is_writing or not self._is_needed:
            return
        log = self._replica.raft.log
        index = min(log.commit, log.stable)
        mark = Mark(index, log.term(index), self.has_diverged)
        must_sync = not self._exists or (mark != self._synced and now >= self._sync_due)
        if mark == self._written and not must_sync:
            return
        operations: list[tuple[Any, ...]] = [("write", FILE, 0, mark.dump())]
        if must_sync:
            operations.append(("sync", FILE))
            self._synced, self._sync_due = mark, now + SYNC_S
        if not self._exists:
            operations = [("create", FILE, 0), *operations, ("keep", FILE)]
        self._written = mark
        self._is_writing = True
        self._disk.submit(operations, self._on_written, if_room=not self._exists)  # overwriting needs no space

    def _is_confirmed(self) -> bool:
        """Whether etcd has accepted an entry of the current term, and with it all earlier ones."""
        raft = self._replica.raft
        return raft.log.term(raft.log.commit) == raft.term

    def _wrote(self, error: DiskError | None) -> None:
        self._is_writing = False
        if error is None and not self._exists:
            self._exists = self._is_writing = True
            self._disk.submit([("sync_dir",)], self._on_written)
        elif error is not None and not error.full:  # if the disk is full, it is created at a later tick
            self._runtime.system.fatal(error)
