"""One multi-version keyspace with etcd v3's data model, and its view as etcd v2's tree.

Keys are bytes.  A revision counts changes of the whole keyspace.  Superseded versions are kept until they are
compacted (``argosy_core/store/retention.py``), so reads and watches may start in the past.  A compaction takes effect
at once; the memory is released afterwards, a block at a time, which no command or read can notice.

Only the store's commands change it (``argosy_core/store/store.py``): they write and delete keys, then
:meth:`Keyspace.commit` makes that one revision.
"""

from __future__ import annotations

import heapq
import zlib
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import islice
from operator import itemgetter
from typing import Any, Final, Protocol

from mypy_extensions import mypyc_attr
from sortedcontainers import SortedDict, SortedList

from kernel.errors import CodedError

from .events import REVISION_BYTES, VERSION_BYTES, EventLog, interruptible, weight
from .live import Live
from .past import Difference
from .records import Change, Event, Item, TreeNote
from .sets import TEXT_PREFIXES, Pair
from .texts import Texts

__all__ = ["VERSION_BYTES", "Change", "Event", "Item", "Keyspace", "StoreError", "TreeNote", "prefix_end", "weight"]

#: Revisions that a new store keeps for reads and watches that start in the past.
HISTORY_REVISIONS: Final = 10_000
#: Log time (ms) after which history is forgotten, and how many revisions are kept even so.
HISTORY_AGE_MS: Final = 3_600_000
HISTORY_REVISIONS_MIN: Final = 1_000
#: Bytes of superseded versions that are kept, however few revisions that makes.
HISTORY_BYTES = 256 * 1024 * 1024
#: As the limit of age, this and the next number mean that no limit applies, not even that of bytes.
UNLIMITED: Final = 2**53
#: Past revisions whose difference from the present is remembered.
DIFFERENCES_MAX: Final = 16
#: Longest key, in bytes, and most elements of a path in the v2 tree.
TREE_KEY_BYTES_MAX: Final = 4096
TREE_DEPTH_MAX: Final = 100
#: Argosy's own keys, which clients of the etcd APIs can neither read nor write.
OWN_PREFIX: Final = b"/_argosy/"
SHARED_MAX: Final = 256
#: The key that says in which format snapshots may be written, and its values; without it the format is plain.
FORMAT: Final = OWN_PREFIX + b"format"
COMPACT: Final = b"compact"
PLAIN: Final = b"plain"
#: Bytes by which shared texts and sets may lower the size of a store whose snapshots have every key in full.
PLAIN_SAVED_MAX = 64 * 1024 * 1024


@mypyc_attr(allow_interpreted_subclasses=True)
class StoreError(CodedError):
    """A command that was applied and refused; ``code`` is stable, the text is for people."""


def _hashed(key: bytes, item: Item | None) -> bytes:
    """What a change adds to the rolling hash."""
    if item is None:
        return b"%d %b" % (len(key), key)
    value = item.value
    return b"%d %b %d %d %d %d %d%b" % (
        len(key),
        key,
        len(value),
        item.create,
        item.mod,
        item.version,
        item.lease,
        value,
    )


def in_tree(key: bytes) -> bool:
    """Whether a key is short and shallow enough for the v2 tree; v3 may have others as well."""
    return len(key) <= TREE_DEPTH_MAX or (len(key) <= TREE_KEY_BYTES_MAX and key.count(b"/") <= TREE_DEPTH_MAX)


#: Superseded versions of a key, the oldest first, each with the revision that replaced it.
Versions = list[tuple[int, Item]]
_UNTIL: Final = itemgetter(0)


class Dir:
    """A directory of the v2 tree."""

    __slots__ = ("created", "expires", "modified")

    def __init__(self, created: int, modified: int, expires: int) -> None:
        self.created = created
        self.modified = modified
        self.expires = expires


class Lease:
    """A lease: its keys are deleted when it is not renewed.  ``keys`` lacks those of Argosy's that are in sets."""

    __slots__ = ("keys", "ttl_ms")

    def __init__(self, ttl_ms: int) -> None:
        self.ttl_ms = ttl_ms
        self.keys: set[bytes] = set()


def prefix_end(prefix: bytes) -> bytes:
    """The smallest key above every key that starts with ``prefix``; empty for no bound."""
    body = prefix.rstrip(b"\xff")
    return body[:-1] + bytes([body[-1] + 1]) if body else b""


class Reading(Protocol):
    """A reader of a past revision; it keeps the versions that the keyspace drops meanwhile."""

    revision: int

    def keep(self, key: bytes, item: Item) -> None:
        """Keep a version that the keyspace is about to drop."""

    def close(self) -> None:
        """Stop reading."""


class Keyspace:
    """The keys, their history, leases and v2 directories, and the revision that is being built."""

    def __init__(self) -> None:
        self.revision = 1
        self.own_revision = 0  # the last one that has changed a key of Argosy's, since this store was loaded
        self.compacted = 0  # events up to here are gone
        self.compact_revision = 0  # reads below are refused: the revision of the last explicit compaction
        self.log_time_ms = 0
        self.hash = 0
        self.bytes_plain = 0  # of the live keys, each counted in full
        self.bytes_history = 0  # of superseded versions, likewise; :meth:`trim` depends on it
        self.history_revisions = HISTORY_REVISIONS
        self.history_age_ms = HISTORY_AGE_MS
        self.expired = 0  # keys and directories that outlived their TTL, since this peer started
        self.live = Live()
        self.texts = Texts()  # of live keys
        self.old_texts = Texts()  # of superseded versions, until they are released
        self.was_compact = False  # whether it was loaded from a snapshot in that format
        self.history: dict[bytes, Versions] = {}
        self.deleted: SortedList[bytes] = SortedList()  # the keys that have history and are not live
        self.events = EventLog()
        self.bytes_dropped = 0  # of superseded versions, since this peer started
        self.leases: dict[int, Lease] = {}
        self.dirs: SortedDict[str, Dir] = SortedDict()
        self.expiries: list[tuple[int, str]] = []  # heap of (log time ms, path); lazily pruned
        self.images: list[Reading] = []
        self.auth_cache: tuple[bytes, Any] | None = None  # the auth state (``auth.py``), stored and parsed
        self._differences: dict[int, Difference] = {}  # by past revision, the most recently used one last
        self._changes: list[Change] = []
        self._superseded = 0  # bytes, by these changes
        self.note: TreeNote | None = None

    # -- changing, for the store's commands ---------------------------------------------------

    def undo(self) -> None:
        """Roll back the changes of an unfinished revision."""
        for change in reversed(self._changes):
            key = change.key
            item = change.item
            prev = change.prev
            has_text = key.startswith(TEXT_PREFIXES)
            if item is not None:
                self.bytes_plain -= weight(key, item)
                del self.live.loose[key]
                if has_text:
                    self.texts.remove(item.value)
                if item.lease in self.leases:
                    self.leases[item.lease].keys.discard(key)
            if prev is None and key in self.history:
                self.deleted.add(key)
            elif item is None:
                self.deleted.remove(key)
            if prev is not None:
                self.live.loose[key] = prev
                if has_text:
                    self.texts.add(prev.value)
                    self.old_texts.remove(prev.value)
                versions = self.history[key]
                versions.pop()
                if not versions:
                    del self.history[key]
                moved = weight(key, prev)
                self.bytes_plain += moved
                self.bytes_history -= moved
                if prev.lease in self.leases:
                    self.leases[prev.lease].keys.add(key)
        self.own_revision = min(self.own_revision, self.revision)
        self._changes = []
        self._superseded = 0
        self.note = None

    def trim(self) -> None:
        """Compaction by count, bytes and age; by log time, so that every peer drops the same revisions."""
        if self.keeps_all:
            return
        events = self.events
        old = self.log_time_ms - self.history_age_ms
        waiting = len(events.dropped)
        while (
            len(events) > self.history_revisions
            or self.bytes_history > HISTORY_BYTES
            or (len(events) > HISTORY_REVISIONS_MIN and events.oldest.at_ms < old)
        ):
            self._forgot(events.oldest.revision, events.drop_oldest())
        if len(events.dropped) > waiting:
            self.release(2)

    @property
    def keeps_all(self) -> bool:
        """Whether :meth:`trim` is switched off."""
        return UNLIMITED <= self.history_age_ms <= UNLIMITED + 1

    def horizon(self) -> int:
        """The revision up to which :meth:`trim` would have compacted, as it has in a member of version 0.2.0."""
        if not self.keeps_all:
            return self.compacted
        excess = self.bytes_history - HISTORY_BYTES
        by_bytes = self.events.revision_after(excess, 0) - 1 if excess > 0 else 0
        return max(self.compacted, self.revision - self.history_revisions, by_bytes)

    @property
    def history_size(self) -> int:
        """Bytes of the retained revisions, with the versions that they have superseded."""
        return self.bytes_history + len(self.events) * REVISION_BYTES

    @property
    def bytes_saved(self) -> int:
        """By how much shared texts and sets make the live keys smaller."""
        return self.texts.saved + self.live.sets.saved

    @property
    def is_compact(self) -> bool:
        """Whether snapshots share texts and keep sets, too."""
        if self.bytes_saved <= PLAIN_SAVED_MAX:
            return False
        item = self.live.get(FORMAT)
        return item is not None and item.value == COMPACT

    @property
    def bytes_live(self) -> int:
        """Bytes of the live keys, as counted against the quota."""
        saved = self.bytes_saved
        return self.bytes_plain - (saved if saved <= PLAIN_SAVED_MAX or self.is_compact else PLAIN_SAVED_MAX)

    @property
    def size(self) -> int:
        """Bytes of the keys and their history, as counted against the quota."""
        return self.bytes_live + self.history_size - min(self.old_texts.saved, self.bytes_history)

    def commit(self) -> int:
        """Close the revision that is being built; returns it."""
        changes = tuple(self._changes)
        self._changes = []
        note = self.note
        self.note = None
        if not changes and note is None:
            return self.revision
        self.revision += 1
        hashed = [_hashed(change.key, change.item) for change in interruptible(changes)]
        if note is not None and note.is_dir:
            hashed.append(f"{note.action} {note.path} {note.expires}".encode("utf-8", "replace"))
        hashed.append(b"%d" % self.revision)
        self.hash = zlib.crc32(b"".join(hashed), self.hash)
        self.events.append(Event(self.revision, changes, note, self.hash, self.log_time_ms), self._superseded)
        self._superseded = 0
        return self.revision

    def write(self, key: bytes, value: bytes, lease: int = 0, expires: int = 0, renew: bool = False) -> Item:
        """Write a key in the revision being built; ``renew`` gives it a new creation revision (v2 set)."""
        revision = self.revision + 1
        loose = self.live.loose
        if key.startswith(OWN_PREFIX):
            self.own_revision = revision
            self._unpack(key)
            value = self.shared(key, value)
        prev: Item | None = loose.get(key)
        if prev is None or renew:
            item = Item(value, revision, revision, 1, lease, expires)
        else:
            item = Item(value, prev.create, revision, prev.version + 1, lease, expires)
        if prev is None:
            loose[key] = item
            if key in self.history:
                self.deleted.remove(key)
        else:
            dict.__setitem__(loose, key, item)  # the order of the keys stays
        self.bytes_plain += weight(key, item)
        if prev is not None:
            self._supersede(key, prev, revision)
            if prev.lease and prev.lease != lease:
                self.leases[prev.lease].keys.discard(key)
        else:
            self.make_parents(key, revision)
        if lease:
            self.leases[lease].keys.add(key)
        if expires:
            heapq.heappush(self.expiries, (expires, key.decode("utf-8")))
        self._changes.append(Change(key, item, prev))
        return item

    def shared(self, key: bytes, value: bytes) -> bytes:
        """The object to keep for the value of a new live version: records with the same unit file share one."""
        return self.texts.add(self.old_texts.find(value)) if key.startswith(TEXT_PREFIXES) else value

    def _unpack(self, key: bytes) -> None:
        """Make a key loose, so that it can be changed."""
        if self.live.sets.count:
            self.loosen(self.live.sets.take(key))

    def loosen(self, pairs: list[Pair]) -> None:
        """Keep keys that have left their set."""
        for key, item in pairs:
            self.live.loose[key] = item
            if item.lease in self.leases:
                self.leases[item.lease].keys.add(key)

    def forget_loose(self, pairs: list[Pair]) -> None:
        """Drop keys with the same lease that are about to join a set."""
        keys = [key for key, _ in pairs]
        for key in keys:
            del self.live.loose[key]
        if lease := pairs[0][1].lease:
            self.leases[lease].keys.difference_update(keys)  # unlike discard, it shrinks the table

    def erase(self, key: bytes) -> Item:
        """Delete a key in the revision being built; returns its last version."""
        revision = self.revision + 1
        self._unpack(key)
        prev: Item = self.live.loose.pop(key)
        self.deleted.add(key)
        for image in self.images:
            image.keep(key, self.version_at(key, image.revision) or prev)
        self._supersede(key, prev, revision)
        if prev.lease and prev.lease in self.leases:
            self.leases[prev.lease].keys.discard(key)
        self._changes.append(Change(key, None, prev))
        return prev

    def _supersede(self, key: bytes, prev: Item, revision: int) -> None:
        versions = self.history.get(key)
        if versions is None:
            self.history[key] = [(revision, prev)]
        else:
            versions.append((revision, prev))
        if key.startswith(OWN_PREFIX):
            self.own_revision = revision
            if key.startswith(TEXT_PREFIXES):
                self.texts.remove(prev.value)
                self.old_texts.add(prev.value)
        moved = weight(key, prev)
        self.bytes_plain -= moved
        self.bytes_history += moved
        self._superseded += moved

    def make_parents(self, key: bytes, revision: int) -> None:
        """Directories of the v2 tree above a new key; keys that are not valid paths are outside the tree."""
        if not key.startswith(b"/") or not in_tree(key):
            return
        try:
            path = key.decode("utf-8")
        except UnicodeDecodeError:
            return
        at = path.rfind("/")
        while at > 0:
            path = path[:at]
            if path in self.dirs:
                return
            self.dirs[path] = Dir(revision, revision, 0)
            at = path.rfind("/")

    def _forgot(self, revision: int, freed: int) -> None:
        self.compacted = revision
        self.bytes_history -= freed
        self.bytes_dropped += freed

    def forget_until(self, revision: int) -> None:
        """Compact up to ``revision``."""
        self._forgot(max(self.compacted, revision), self.events.drop_until(revision))
        self.release(2)

    def release(self, blocks: int) -> None:
        """Free the memory of so many blocks of compacted revisions; each takes a millisecond or two."""
        dropped = self.events.dropped
        for _ in range(min(blocks, len(dropped))):
            events = dropped.popleft()
            until = events[-1].revision
            for key in {change.key for event in events for change in event.changes if change.prev is not None}:
                self._release_versions(key, until)
        for revision in [revision for revision in self._differences if revision < self.compacted]:
            del self._differences[revision]

    def _release_versions(self, key: bytes, revision: int) -> None:
        """Remove the versions of a key that were superseded up to a revision."""
        versions = self.history[key]
        count = bisect_right(versions, revision, key=_UNTIL)
        for image in self.images:
            at = bisect_right(versions, image.revision, key=_UNTIL)
            if at < count:
                image.keep(key, versions[at][1])
        if key.startswith(OWN_PREFIX) and key.startswith(TEXT_PREFIXES):
            for _, item in versions[:count]:
                self.old_texts.remove(item.value)
        del versions[:count]
        if not versions:
            del self.history[key]
            if key not in self.live:
                self.deleted.remove(key)

    @property
    def first_revision(self) -> int:
        """The earliest revision that a watch may start from."""
        return self.compacted + 1

    # -- reading ---------------------------------------------------------------------------

    @property
    def is_changing(self) -> bool:
        """Whether a command has changed keys, and not yet closed their revision."""
        return bool(self._changes)

    def is_now(self, revision: int) -> bool:
        """Whether a read at ``revision`` sees the present state (0 always does)."""
        return not revision or (revision == self.revision and not self._changes)

    def check_revision(self, revision: int) -> None:
        """Raise :class:`StoreError` for a revision that cannot be read."""
        if revision > self.revision:
            raise StoreError("future_revision", f"revision {revision} is in the future")
        if revision and revision < max(self.compacted, self.compact_revision):
            raise StoreError("compacted", f"revision {revision} has been compacted")

    def range(
        self, key: bytes, end: bytes | None = None, revision: int = 0, limit: int = 0
    ) -> list[tuple[bytes, Item]]:
        """Keys in [key, end), or just ``key`` when ``end`` is None, as of ``revision``.

        An empty ``end`` means no upper bound; revision 0 is now.  Raises
        :class:`StoreError` for a revision that is compacted or has not happened.
        """
        if not self.is_now(revision):
            return self._range_at(key, end, revision, limit)
        if end is None:
            item = self.live.get(key)
            return [(key, item)] if item is not None else []
        return list(islice(self.live.pairs(key, end), max(limit, 1) if limit else None))

    def _range_at(self, key: bytes, end: bytes | None, revision: int, limit: int) -> list[tuple[bytes, Item]]:
        self.check_revision(revision)
        out: list[tuple[bytes, Item]] = []
        for found in [key] if end is None else self.known_keys(key, end):
            item = self.version_at(found, revision)
            if item is not None:
                out.append((found, item))
                if len(out) == limit:
                    break
        return out

    def known_keys(self, key: bytes, end: bytes) -> Iterable[bytes]:
        """The keys in [key, end) that are live or have history, in order."""
        return with_live(self, self.deleted, key, end)

    def behind(self, revision: int) -> int:
        """The number of events that :meth:`difference` has yet to read for a past revision."""
        known = self._differences.get(revision)
        return self.revision - (revision if known is None else known.until)

    def difference(self, revision: int, events_max: int = UNLIMITED) -> Difference:
        """The difference of a past revision, advanced by at most so many events; raises as :meth:`range` does."""
        self.check_revision(revision)
        known = self._differences.pop(revision, None) or Difference(revision)
        if len(self._differences) >= DIFFERENCES_MAX:
            del self._differences[next(iter(self._differences))]
        self._differences[revision] = known
        known.advance(islice(self.events.since(known.until + 1), events_max))
        return known

    def version_at(self, key: bytes, revision: int) -> Item | None:
        """The version of a key at a revision; None if it was compacted."""
        current = self.live.get(key)
        if current is not None and current.mod <= revision:
            return current
        versions = self.history.get(key)
        if versions is None or versions[-1][0] <= revision:
            return None
        item = versions[bisect_right(versions, revision, key=_UNTIL)][1]
        return item if item.mod <= revision else None

    def digest_at(self, revision: int) -> int | None:
        """The rolling hash after ``revision``; None if it is unknown."""
        if revision == self.revision:
            return self.hash
        event = next(self.events.since(revision), None)
        return event.digest if event is not None and event.revision == revision else None

    def events_since(self, revision: int) -> Iterator[Event]:
        """Retained events with at least this revision, oldest first.

        Raises :class:`StoreError` (``compacted``) when some of them are gone.
        """
        if revision <= self.compacted:
            raise StoreError("compacted", f"revision {revision} has been compacted")
        return self.events.since(revision)

    def events_from(self, revision: int, count: int) -> list[Event]:
        """At most ``count`` events, the first one of this revision; raises as :meth:`events_since` does."""
        return list(islice(self.events_since(revision), count))

    def next_expiry_ms(self) -> int:
        """Log time of the next v2 expiry, 0 for none; prunes stale entries of the heap."""
        while self.expiries:
            due, path = self.expiries[0]
            if self._expires(path) == due:
                return due
            heapq.heappop(self.expiries)
        return 0

    def _expires(self, path: str) -> int:
        item = self.live.get(path.encode())
        if item is not None and item.expires:
            return item.expires
        directory = self.dirs.get(path)
        return directory.expires if directory is not None else 0

    def check_lease(self, lease: int) -> None:
        """Raise :class:`StoreError` unless a lease exists; 0 is none."""
        if lease and lease not in self.leases:
            raise StoreError("lease_not_found", f"lease {lease:x} does not exist")

    def is_own_lease(self, lease: int) -> bool:
        """Whether a lease holds Argosy's own keys, so that clients of the etcd APIs may not use it."""
        held = self.leases.get(lease)
        if held is None:
            return False
        return self.live.sets.count_leased(lease) > 0 or any(key.startswith(OWN_PREFIX) for key in held.keys)

    def count_leased(self, lease: int) -> int:
        """The number of keys with a lease."""
        held = self.leases.get(lease)
        return len(held.keys) + self.live.sets.count_leased(lease) if held is not None else 0

    def unpack_leased(self, lease: int) -> None:
        """Make the keys with a lease loose, so that :attr:`Lease.keys` has them all."""
        for one in self.live.sets.leased(lease):
            self.loosen(self.live.sets.remove(one))


def with_live(store: Keyspace, deleted: Any, key: bytes, end: bytes) -> Iterable[bytes]:
    """The live keys in [key, end) and those of a sorted collection of deleted keys, in order."""
    live: Iterable[bytes] = store.live.irange(key, end or None, inclusive=(True, False))
    if not count_between(deleted, key, end):
        return live
    return heapq.merge(deleted.irange(key, end or None, inclusive=(True, False)), live)


def count_between(keys: Any, low: bytes, high: bytes) -> int:
    """How many keys of a sorted collection are in [low, high); an empty ``high`` is no bound."""
    above = keys.bisect_left(high) if high else len(keys)
    return max(0, int(above) - int(keys.bisect_left(low)))
