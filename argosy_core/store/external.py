"""The rules of a voter that is not a host but a store outside the cluster.

Such a cluster has one voter: its log and its vote are keys of that store, for example etcd.  Every host keeps a
replica and may ask for the vote.  Raft sends this voter the same messages as any other, and
``actors/replica/etcd_voter.py`` answers them.  All that the voter promises is in one small record, so each promise is
one transaction, which requires that nobody has changed the record.

Unlike a peer of Raft, such a store can forget its promises: it may be restored from a backup.  Once a host has evidence
of that, the record is marked as incomplete, and only a host whose log is at least as new as every other host's
gets the vote.  That leader refills the store as it would any follower that is behind.

A majority of the hosts would not do, because a write is acknowledged as soon as that store and the leader have it.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from .messages import Kind, Message
from .raftlog import Entry, RaftLog

#: Bytes that the store needs for an entry besides its data: its key, and the key's metadata.
ENTRY_BYTES = 256


class LogRecord(Struct, frozen=True):
    """What the voter has promised, and where its log ends."""

    term: int = 0
    vote: str = ""
    #: index of the newest entry
    last: int = 0
    #: index that the newest snapshot covers, and the number of its pieces; 0: there is none
    snapshot: int = 0
    pieces: int = 0
    #: (first index, term) of entries with the same term, from the snapshot's index on
    spans: tuple[tuple[int, int], ...] = ((0, 0),)
    #: bytes of log since the snapshot
    size: int = 0
    #: the term that began when the store was last found to have lost entries; 0: never
    lost_term: int = 0

    @property
    def is_incomplete(self) -> bool:
        """Whether committed entries may be missing: no leader that was elected after a loss has refilled the log."""
        return self.last_term < self.lost_term

    @property
    def log_bytes(self) -> int:
        """The space that the entries since the snapshot take in the store."""
        return self.size + (self.last - self.snapshot) * ENTRY_BYTES

    def after_loss(self, term: int) -> LogRecord:
        """The record once a loss is noticed: all terms up to ``term`` are over."""
        next_term = max(self.term, term) + 1
        return replace(self, term=next_term, vote="", lost_term=next_term)

    def contradicts(self, index: int, term: int) -> bool:
        """Whether a later leader has continued the log without this committed entry."""
        return self.last_term > term and index >= self.snapshot and not self.matches(index, term)

    @property
    def last_term(self) -> int:
        """Term of the newest entry."""
        return self.spans[-1][1]

    def term_at(self, index: int) -> int:
        """Term of an entry; 0 if it is not in the log, or not any more."""
        if not self.snapshot <= index <= self.last:
            return 0
        return next(term for first, term in reversed(self.spans) if first <= index)

    def matches(self, index: int, term: int) -> bool:
        """Whether the log has an entry of this term at this index."""
        return self.snapshot <= index <= self.last and self.term_at(index) == term

    def hint(self, index: int, term: int) -> int:
        """The highest index at or below ``index`` whose term is at most ``term``: the leader probes there next."""
        index = min(index, self.last)
        while index > self.snapshot and self.term_at(index) > term:
            index -= 1
        return index

    def in_term(self, term: int) -> LogRecord:
        """The record after a message of this term has been received."""
        return replace(self, term=term, vote="") if term > self.term else self

    def with_snapshot(self, index: int, term: int, pieces: int) -> LogRecord:
        """The record once a snapshot up to ``index`` is complete; entries after it stay if they fit."""
        if not self.matches(index, term):
            return replace(self, last=index, snapshot=index, pieces=pieces, spans=((index, term),), size=0)
        later = tuple(span for span in self.spans if span[0] > index)
        return replace(self, snapshot=index, pieces=pieces, spans=((index, term), *later), size=0)


class Merged(NamedTuple):
    """The record after an append, and the entries that are new in the log."""

    record: LogRecord
    first: int  # index of the first new entry
    entries: tuple[Entry, ...]
    last: int  # index up to which the log has what was sent


class HostLog(NamedTuple):
    """A host's report on its log."""

    term: int
    end: tuple[int, int]  # term and index of the last entry
    commit: int
    is_current: bool  # false: it has restarted, and more may be committed than it knows


def has_lost(record: LogRecord, logs: Collection[HostLog]) -> bool:
    """Whether the store has forgotten a committed entry or a vote; ``record`` must be newer than ``logs``.

    A log that a later leader has superseded does not count: it cannot be written back, and its host reports that.
    """
    return any(
        (log.commit > record.last and log.end[0] >= record.last_term) or log.end[0] > record.term for log in logs
    )


def replaces_committed(log: RaftLog, append: Message) -> bool:
    """Whether a leader's append shows that its log differs from the committed part of a host's."""
    index = min(append.index + len(append.entries), log.commit)
    if index < append.index:
        return False
    term = append.entries[index - append.index - 1][0] if index > append.index else append.log_term
    return term > log.snapshot_term if index < log.snapshot_index else term != log.term(index)


def is_ahead(log: HostLog, request: Message) -> bool:
    """Whether a host has entries that a candidate lacks."""
    return log.end > (request.log_term, request.index) or log.commit > request.index


def grants(record: LogRecord, leader: str, request: Message) -> bool:
    """Whether a candidate gets the vote, or would; ``leader`` holds leadership, empty for nobody.

    A leader that is alive is deposed only when leadership is transferred on purpose.
    """
    is_free = leader in ("", request.frm) or bool(request.context)
    is_up_to_date = (request.log_term, request.index) >= (record.last_term, record.last)
    if request.term == record.term and request.kind == Kind.VOTE:
        return is_free and is_up_to_date and record.vote in ("", request.frm)
    return is_free and is_up_to_date and request.term > record.term


def merge(record: LogRecord, append: Message) -> Merged | None:
    """Add a leader's entries; None if the logs differ before them."""
    before = append.index
    if before < record.snapshot:
        return Merged(record, 0, (), record.snapshot)  # everything up to there is committed
    if not record.matches(before, append.log_term):
        return None
    end = before + len(append.entries)
    for position, entry in enumerate(append.entries):
        first = before + position + 1
        if record.term_at(first) != entry[0]:
            entries = append.entries[position:]
            return Merged(_extended(record, first, entries), first, entries, end)
    return Merged(record, 0, (), end)


def _extended(record: LogRecord, first: int, entries: tuple[Entry, ...]) -> LogRecord:
    spans = [span for span in record.spans if span[0] < first]
    for offset, (term, _, _) in enumerate(entries):
        if term != spans[-1][1]:
            spans.append((first + offset, term))
    size = record.size + sum(len(entry[2]) for entry in entries)
    return replace(record, last=first + len(entries) - 1, spans=tuple(spans), size=size)
