"""The replicated log as Raft sees it: in memory, above the last snapshot.

Indexes start at 1.  ``snapshot_index`` is covered by a snapshot, ``stable`` is on this
peer's disk, ``commit`` is committed, ``applied`` has reached the state machine:
``snapshot_index <= applied <= commit <= last_index``.  Committed entries are on a quorum's disks,
so a peer may apply entries that are not on its own disk yet; it does not acknowledge them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

#: (term, kind, data); the index is its position in the log
type Entry = tuple[int, int, bytes]


class EntryKind:
    """The kinds of entries.  The numbers are on disk and on the wire: add new ones, never change one."""

    EMPTY: Final = 0
    COMMAND: Final = 1
    CONFIG: Final = 2


class RaftLog:
    """Entries after the last snapshot, with the indexes that Raft tracks."""

    def __init__(self, snapshot_index: int = 0, snapshot_term: int = 0, entries: list[Entry] | None = None) -> None:
        self.snapshot_index = snapshot_index
        self.snapshot_term = snapshot_term
        self._entries: list[Entry] = []
        #: The running total of the data's size before each entry, and after the last.  With it, a batch is measured
        #: and cut without a look at its entries.
        self._offsets = [0]
        self.append(entries or [])
        self.stable = self.last_index
        self.commit = snapshot_index
        self.applied = snapshot_index
        self._written = self.stable  # handed out for writing

    @property
    def last_index(self) -> int:
        """Index of the newest entry (the snapshot's, if there is none)."""
        return self.snapshot_index + len(self._entries)

    @property
    def last_term(self) -> int:
        """Term of the newest entry."""
        return self._entries[-1][0] if self._entries else self.snapshot_term

    @property
    def appliable(self) -> int:
        """The last index that may be applied: the commit index, even if this peer's disk is behind."""
        return self.commit

    @property
    def has_unwritten(self) -> bool:
        """Whether entries wait to be handed out for writing."""
        return self._written < self.last_index

    def term(self, index: int) -> int:
        """Term of the entry at ``index``; 0 when it is not in the log (any more)."""
        if index == self.snapshot_index:
            return self.snapshot_term
        at = index - self.snapshot_index - 1
        return self._entries[at][0] if 0 <= at < len(self._entries) else 0

    def matches(self, index: int, term: int) -> bool:
        """Whether the log has an entry of this term at this index."""
        return self.snapshot_index <= index <= self.last_index and self.term(index) == term

    def back_from(self, index: int, entries_max: int, bytes_max: int) -> int:
        """The lowest index that is within so many entries and bytes of ``index``."""
        lowest = max(self.snapshot_index, index - entries_max)
        size = 0
        while index > lowest:
            size += len(self._entries[index - self.snapshot_index - 1][2])
            if size > bytes_max:
                break
            index -= 1
        return index

    def entries_from(self, index: int, bytes_max: int) -> tuple[Entry, ...]:
        """Entries from ``index`` on: at least one if there is one, then up to a size."""
        return tuple(self._slice(index, self.last_index + 1, bytes_max))

    def slice_bounded(self, low: int, high: int, bytes_max: int) -> list[tuple[int, Entry]]:
        """``(index, entry)`` for low <= index < high, cut after ``bytes_max``."""
        return list(enumerate(self._slice(low, high, bytes_max), low)) if low < high else []

    def _slice(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        start = low - self.snapshot_index - 1
        stop = high - self.snapshot_index - 1
        if start >= stop:
            return []
        limit = self._offsets[start] + bytes_max
        if self._offsets[stop] > limit:
            stop = max(bisect_right(self._offsets, limit, start) - 1, start + 1)
        return self._entries[start:stop]

    def configs_from(self, index: int) -> list[tuple[int, bytes]]:
        """(index, data) of the configuration entries from ``index`` on."""
        start = max(index - self.snapshot_index - 1, 0)
        return [
            (self.snapshot_index + 1 + at, self._entries[at][2])
            for at in range(start, len(self._entries))
            if self._entries[at][1] == EntryKind.CONFIG
        ]

    def bytes_between(self, low: int, high: int) -> int:
        """Size of the data of entries low < index <= high."""
        start = max(low - self.snapshot_index, 0)
        stop = min(high - self.snapshot_index, len(self._entries))
        return self._offsets[stop] - self._offsets[start] if start < stop else 0

    def conflict_hint(self, index: int, term: int) -> int:
        """The highest index at or below ``index`` whose term is at most ``term`` (5.3)."""
        index = min(index, self.last_index)
        while index > self.snapshot_index and self.term(index) > term:
            index -= 1
        return index

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries at the end."""
        offsets = self._offsets
        offset = offsets[-1]
        for entry in entries:
            offset += len(entry[2])
            offsets.append(offset)
        self._entries.extend(entries)

    def merge(self, before: int, entries: tuple[Entry, ...]) -> int:
        """Append entries that follow ``before`` (follower), truncating conflicting ones (5.3).

        Returns the index of the last of them.
        """
        index = before
        for position, entry in enumerate(entries):
            index = before + position + 1
            if index <= self.last_index and self.term(index) == entry[0]:
                continue
            if index <= self.last_index:
                self._truncate(index)
            self.append(entries[position:])
            break
        return before + len(entries)

    def _truncate(self, index: int) -> None:
        if index <= self.commit:
            raise AssertionError(f"entry {index} conflicts, but {self.commit} is committed")
        del self._entries[index - self.snapshot_index - 1 :]
        del self._offsets[index - self.snapshot_index :]
        self.stable = min(self.stable, index - 1)
        self._written = min(self._written, index - 1)

    def commit_to(self, index: int) -> None:
        """Advance the commit index; it never decreases."""
        if index > self.commit:
            if index > self.last_index:
                raise AssertionError(f"commit {index} is beyond the log's end {self.last_index}")
            self.commit = index

    def take_unwritten(self) -> tuple[int, list[Entry]]:
        """Entries to be written now, with the index of the first."""
        if self._written >= self.last_index:
            return 0, []
        first = self._written + 1
        entries = self._entries[first - self.snapshot_index - 1 :]
        self._written = self.last_index
        return first, entries

    def stabilise(self, index: int, term: int) -> None:
        """Entries up to ``index`` are on disk, unless they were replaced since."""
        if index > self.stable and self.term(index) == term:
            self.stable = index

    def compact(self, index: int, term: int) -> None:
        """Forget entries up to ``index``: a durable snapshot covers them."""
        if index <= self.snapshot_index:
            return
        if index > self.applied:
            raise AssertionError(f"cannot compact to {index}: only {self.applied} is applied")
        del self._entries[: index - self.snapshot_index]
        del self._offsets[: index - self.snapshot_index]
        self.snapshot_index = index
        self.snapshot_term = term

    def restore(self, index: int, term: int) -> None:
        """Start over after an installed snapshot; keep what follows it, if it fits."""
        if self.matches(index, term):
            self.commit = max(self.commit, index)
            self.applied = index
            self.compact(index, term)
        else:
            self._entries = []
            self._offsets = [0]
            self.snapshot_index = index
            self.snapshot_term = term
            self.stable = self._written = index
            self.commit = self.applied = index
        self.stable = max(self.stable, index)
        self._written = max(self._written, self.stable)
