"""Matches new events against watches: each event once, in order.

Pure: a watch is an id and a range; the owner of the hub delivers what it returns.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from typing import Final

from msgspec.structs import replace
from sortedcontainers import SortedDict, SortedList

from .events import interruptible
from .keyspace import Change, Event, Keyspace, StoreError, TreeNote, prefix_end
from .ranges import Ranges, lengths_within

#: Watches one hub may hold, unless its owner states another limit.
WATCHES_MAX = 100_000
#: Slashes in the deepest directories that are indexed, such as ``/_argosy/place/MACHINE/``.
INDEX_DEPTH = 4
#: The most recent revisions that are indexed: indexing them holds up all other work.
INDEXED_REVISIONS = 10_000
#: An index that lacks more revisions than this before a watch's start begins anew there, instead of catching up.
_GAP_MAX: Final = 200
#: Length of a key's head: its first bytes, by which most keys are known not to be watched.
HEAD_BYTES: Final = 4


def _head_of(key: bytes, end: bytes | None) -> bytes | None:
    """The head that all keys of a watch have; None if they may have several."""
    head = key[:HEAD_BYTES]
    return head if end is None or (len(head) == HEAD_BYTES and b"" < end <= prefix_end(head)) else None


class WatchHub:
    """Watches indexed by key, prefix and range, so that the cost of an event depends on its watchers only."""

    def __init__(self, watches_max: int | None = None) -> None:
        self._watches_max = WATCHES_MAX if watches_max is None else watches_max
        self._by_prefix: dict[bytes, dict[int, None]] = {}
        self._lengths: dict[int, int] = {}  # the number of prefixes of each length
        self._odd = Ranges()
        self._by_key: dict[bytes, dict[int, None]] = {}
        self._watches: dict[int, tuple[bytes, bytes | None]] = {}
        self._starts = SortedList()  # (first key, watch) of all
        self._heads: dict[bytes | None, int] = {}  # the number of watches with each head

    def __len__(self) -> int:
        return len(self._watches)

    def add(self, watch: int, key: bytes, end: bytes | None) -> None:
        """Watch ``key``, or [key, end) when ``end`` is not None (empty: no upper bound)."""
        if len(self) >= self._watches_max:
            raise StoreError("watches_max", f"watches_max: this peer serves {self._watches_max} watches already")
        self._watches[watch] = (key, end)
        self._starts.add((key, watch))
        head = _head_of(key, end)
        self._heads[head] = self._heads.get(head, 0) + 1
        if end is None:
            self._by_key.setdefault(key, {})[watch] = None
        elif end == (prefix_end(key) if key else b""):
            watches = self._by_prefix.setdefault(key, {})
            if not watches:
                self._lengths[len(key)] = self._lengths.get(len(key), 0) + 1
            watches[watch] = None
        else:
            self._odd.add(watch, key, end)

    def remove(self, watch: int) -> None:
        """Forget a watch; unknown ids are ignored."""
        if watch not in self._watches:
            return
        key, end = self._watches.pop(watch)
        self._starts.remove((key, watch))
        head = _head_of(key, end)
        self._heads[head] -= 1
        if not self._heads[head]:
            del self._heads[head]
        if end is None:
            del self._by_key[key][watch]
            if not self._by_key[key]:
                del self._by_key[key]
        elif watch in self._by_prefix.get(key, ()):
            del self._by_prefix[key][watch]
            if not self._by_prefix[key]:
                del self._by_prefix[key]
                self._lengths[len(key)] -= 1
                if not self._lengths[len(key)]:
                    del self._lengths[len(key)]
        else:
            self._odd.remove(watch)

    def match(self, events: Iterable[Event]) -> dict[int, list[Event]]:
        """The events for each watch, with only the changes in its range."""
        out: dict[int, list[Event]] = {}
        for event in events if None in self._heads else self._candidates(events):
            hit: dict[int, list[Change]] = {}
            for change in interruptible(event.changes):
                for watch in self._by_key.get(change.key, ()):
                    hit.setdefault(watch, []).append(change)
                for watch in self._on_ranges(change.key):
                    hit.setdefault(watch, []).append(change)
            if event.note is not None and event.note.is_dir:
                for watch in self._near_directory(event.note.path.encode()):
                    hit.setdefault(watch, [])
            for watch, changes in hit.items():
                whole = len(changes) == len(event.changes)
                out.setdefault(watch, []).append(event if whole else replace(event, changes=tuple(changes)))
        return out

    def _candidates(self, events: Iterable[Event]) -> list[Event]:
        """The events that may concern a watch.  A voter always watches its own keys, and most writes are to others."""
        found: list[Event] = []
        for event in events:
            if event.note is not None and event.note.is_dir:
                found.append(event)
                continue
            for change in interruptible(event.changes):
                if change.key[:HEAD_BYTES] in self._heads:
                    found.append(event)
                    break
        return found

    def _on_ranges(self, key: bytes) -> list[int]:
        found: list[int] = []
        for length in lengths_within(self._lengths, len(key)):
            watches = self._by_prefix.get(key[:length])
            if watches is not None:
                found.extend(watches)
        if self._odd:
            found.extend(self._odd.containing(key))
        return found

    def _near_directory(self, path: bytes) -> Iterator[int]:
        """A directory's own event reaches watches on it, above it and below it."""
        yield from self._on_ranges(path)
        for low, high in (((path, 0), (path, float("inf"))), ((path + b"/", 0), (path + b"0", 0))):
            yield from (watch for _, watch in self._starts.irange(low, high))


class HistoryIndex:
    """The revisions that changed the keys of each directory, so that thousands of watches share one scan of history.

    It is updated on use: writes pay nothing for it.
    """

    def __init__(self) -> None:
        self._revisions: SortedDict[bytes, list[int]] = SortedDict()
        self._next = 0  # the first revision that is not indexed
        self._first = 0  # the first that is

    def revisions(self, store: Keyspace, key: bytes, end: bytes | None, start: int) -> list[int]:
        """The retained revisions from ``start`` on that may have changed a key of a range, in order.

        Raises :class:`StoreError` (``compacted``) if ``start`` is before those that are indexed.
        """
        first = max(store.first_revision, store.revision - INDEXED_REVISIONS + 1)
        if start < first:
            raise StoreError("compacted", f"revision {start} is too old: read the keys again")
        self._update(store, first, min(start, store.revision + 1))
        above = {_directory(key, depth) for depth in range(INDEX_DEPTH + 1)}
        within = self._revisions.irange(key, end or None, inclusive=(True, False)) if end is not None else ()
        found: set[int] = set()
        for directory in [*above, *within]:
            revisions = self._revisions.get(directory, [])
            found.update(revisions[bisect_left(revisions, start) :])
        return sorted(found)

    def _update(self, store: Keyspace, first: int, start: int) -> None:
        """Index the revisions from ``start`` on.  Those before ``first`` are no longer needed."""
        is_outdated = first - self._first > store.revision - first  # more than half of it
        if is_outdated or self._next < first or start - self._next > _GAP_MAX:
            self._revisions.clear()
            self._next = self._first = start
        if start < self._first:
            for directory, revisions in _by_directory(store, start, self._first).items():
                self._revisions[directory] = revisions + self._revisions.get(directory, [])
            self._first = start
        for directory, revisions in _by_directory(store, self._next, store.revision + 1).items():
            self._revisions.setdefault(directory, []).extend(revisions)
        self._next = store.revision + 1


def _by_directory(store: Keyspace, start: int, end: int) -> dict[bytes, list[int]]:
    """The revisions in [start, end) that changed each directory."""
    found: dict[bytes, list[int]] = {}
    for event in store.events_since(start):
        if event.revision >= end:
            break
        for directory in {_directory(change.key, INDEX_DEPTH) for change in event.changes}:
            found.setdefault(directory, []).append(event.revision)
    return found


def _directory(key: bytes, depth: int) -> bytes:
    """The longest prefix of a key that ends with a slash and has at most ``depth`` of them."""
    return key.removesuffix(key.split(b"/", depth)[-1])


def part_of(event: Event, key: bytes, end: bytes | None) -> Event | None:
    """An event with only the changes for one watch, as in :meth:`WatchHub.match`; None if there are none."""
    if end is None:
        changes = tuple(c for c in event.changes if c.key == key)
    else:
        changes = tuple(c for c in event.changes if key <= c.key and (not end or c.key < end))
    if not changes and not (event.note is not None and event.note.is_dir and _is_near(event.note, key, end)):
        return None
    return event if len(changes) == len(event.changes) else replace(event, changes=changes)


def _is_near(directory: TreeNote, key: bytes, end: bytes | None) -> bool:
    path = directory.path.encode()
    around = end is not None and key <= path and (not end or path < end)
    return around or key == path or key.startswith(path + b"/")
