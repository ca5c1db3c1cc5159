"""The retained events of a keyspace, in blocks.

History may have millions of revisions.  Finding one, dropping the oldest ones and freezing the rest for a snapshot
therefore take time by the block, not by the event.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain
from operator import attrgetter
from typing import Final

from .records import Change, Event, Item, interpreted

#: What a version costs beside its key and value, in bytes (measured).
VERSION_BYTES: Final = 160
#: What a retained revision costs beside its versions, in bytes (measured).
REVISION_BYTES: Final = 300
#: Changes, and bytes of superseded versions, at which a block is full.
BLOCK_CHANGES = 512
BLOCK_BYTES = 4 * 1024 * 1024
_AT_MS: Final = attrgetter("at_ms")
#: Changes from which a loop over them lets other threads run.
MANY_CHANGES: Final = 1_000


def interruptible(changes: tuple[Change, ...]) -> Iterable[Change]:
    """For loops over the changes of a revision: with millions, a compiled one would keep the stand-in from running."""
    return changes if len(changes) < MANY_CHANGES else interpreted(changes)


def weight(key: bytes, item: Item) -> int:
    """The size of one version of a key, as counted against the quota."""
    return len(key) + len(item.value) + VERSION_BYTES


def superseded_bytes(event: Event) -> int:
    """The size of the versions that an event has replaced or deleted."""
    size = 0
    for change in event.changes:
        if change.prev is not None:
            size += weight(change.key, change.prev)
    return size


class _Block:
    """Events of consecutive revisions.  Snapshots share the list, so nothing is ever removed from it."""

    __slots__ = ("changes", "events", "of_v2", "superseded")

    def __init__(self) -> None:
        self.events: list[Event] = []
        self.changes = 0
        self.superseded = 0  # bytes, of the events that are retained
        self.of_v2 = 0  # the size of those that v2 wrote

    @property
    def is_full(self) -> bool:
        return self.changes >= BLOCK_CHANGES or self.superseded >= BLOCK_BYTES


def _begins_ms(block: _Block) -> int:
    return block.events[0].at_ms


class EventLog:
    """Events of consecutive revisions, oldest first."""

    def __init__(self) -> None:
        self._blocks: list[_Block] = []
        self._firsts: list[int] = []  # the revision at which each block begins
        self._skipped = 0  # events of the first block that were dropped
        self._count = 0
        #: The size of the events that were written through v2, with the versions that they have superseded.
        self.size_of_v2 = 0
        #: Blocks of dropped events, oldest first, until their owner has released what they refer to.
        self.dropped: deque[list[Event]] = deque()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Event]:
        return self.since(0)

    @property
    def changes(self) -> int:
        """The number of changes in all events, or up to a block more."""
        return sum([block.changes for block in self._blocks])

    @property
    def oldest(self) -> Event:
        """The first event; there must be one."""
        return self._blocks[0].events[self._skipped]

    @property
    def newest(self) -> Event:
        """The last event; there must be one."""
        return self._blocks[-1].events[-1]

    def append(self, event: Event, superseded: int) -> None:
        """Add the next revision; ``superseded``: see :func:`superseded_bytes`."""
        if not self._blocks or self._blocks[-1].is_full:
            self._blocks.append(_Block())
            self._firsts.append(event.revision)
        block = self._blocks[-1]
        block.events.append(event)
        self._add(block, event, superseded)

    def _add(self, block: _Block, event: Event, superseded: int) -> None:
        block.changes += len(event.changes) or 1
        block.superseded += superseded
        self._count += 1
        if event.note is not None:
            block.of_v2 += superseded + REVISION_BYTES
            self.size_of_v2 += superseded + REVISION_BYTES

    def prepend(self, event: Event) -> None:
        """Add the revision before the oldest one, while a snapshot is loaded."""
        if not self._blocks or self._blocks[0].is_full:
            self._blocks.insert(0, _Block())
            self._firsts.insert(0, 0)
        self._firsts[0] = event.revision
        self._blocks[0].events.insert(0, event)
        self._add(self._blocks[0], event, superseded_bytes(event))

    def since(self, revision: int) -> Iterator[Event]:
        """The events from a revision on; the log must not change while they are read."""
        if not self._count:
            return
        revision = max(revision, self.oldest.revision)
        for at in range(bisect_right(self._firsts, revision) - 1, len(self._blocks)):
            events = self._blocks[at].events
            for position in range(max(0, revision - self._firsts[at]), len(events)):
                yield events[position]

    def newest_first(self) -> Iterator[Event]:
        """The events of this moment in reverse order; the log may change while they are read."""
        lists = [block.events for block in self._blocks]
        if lists:
            lists[0] = lists[0][self._skipped :]
            lists[-1] = lists[-1][:]
        return chain.from_iterable([reversed(events) for events in reversed(lists)])

    def revision_at(self, at_ms: int) -> int:
        """The last revision that was written up to a time of the log; 0 if it is not retained."""
        if not self._count or self.oldest.at_ms > at_ms:
            return 0
        events = self._blocks[bisect_right(self._blocks, at_ms, key=_begins_ms) - 1].events
        return events[bisect_right(events, at_ms, key=_AT_MS) - 1].revision

    def revision_after(self, size: int, event_bytes: int) -> int:
        """The revision that follows the oldest events of this size; each adds ``event_bytes`` to what it superseded."""
        revision = self.oldest.revision
        for block in self._blocks:
            after = block.events[-1].revision + 1
            whole = block.superseded + (after - revision) * event_bytes
            if whole >= size:
                break
            size = size - whole
            revision = after
        for event in self.since(revision):
            if size <= 0:
                break
            size = size - superseded_bytes(event) - event_bytes
            revision = event.revision + 1
        return revision

    def drop_oldest(self) -> int:
        """Drop one event; returns its :func:`superseded_bytes`."""
        block = self._blocks[0]
        event = block.events[self._skipped]
        freed = superseded_bytes(event)
        block.superseded -= freed
        if event.note is not None:
            block.of_v2 -= freed + REVISION_BYTES
            self.size_of_v2 -= freed + REVISION_BYTES
        self._skipped += 1
        self._count -= 1
        if self._skipped == len(block.events):
            self._drop_block()
        return freed

    def drop_until(self, revision: int) -> int:
        """Drop the events up to a revision; returns their :func:`superseded_bytes`."""
        freed = 0
        while self._count and self._blocks[0].events[-1].revision <= revision:
            freed += self._drop_block()
        while self._count and self.oldest.revision <= revision:
            freed += self.drop_oldest()
        if self._skipped:
            block = self._blocks[0]
            self.dropped.append(block.events[: self._skipped])
            block.events = block.events[self._skipped :]
            self._firsts[0] += self._skipped
            self._skipped = 0
        return freed

    def _drop_block(self) -> int:
        block = self._blocks.pop(0)
        del self._firsts[0]
        self._count -= len(block.events) - self._skipped
        self._skipped = 0
        self.size_of_v2 -= block.of_v2
        self.dropped.append(block.events)
        return block.superseded
