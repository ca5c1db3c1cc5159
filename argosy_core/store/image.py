"""A consistent image of a store that is read in pieces while the store changes.

Only small parts are copied; the rest is read from the store in slices.
A version that would be forgotten before that is handed to the image first.

The records are CBOR lists: a head, leases, directories, keys, and then the events, newest
first.  Every version is in them once: a live one with its key, a superseded one in the event
that superseded it.  ``argosy_core/store/loader.py`` reads them back.

In the compact format, texts and sets come before the keys.  A value with a unit file is the number of a text, and keys
that are in a set are not listed again.  The plain format, which all versions read, has every key and value in full.

Reading the store in a single step would block all requests. A fork could double the memory, and is unsafe with threads.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Any

from msgspec.structs import astuple
from sortedcontainers import SortedDict

from .codec import encode_own
from .keyspace import Event, Item, Keyspace
from .sets import TEXT_PREFIXES, Sets, make_set

#: Rows, and bytes of keys and values, after which a record is closed.
ROWS_PER_RECORD = 256
RECORD_BYTES = 256 * 1024
#: Sets in a record: each has up to 256 keys.
SETS_PER_RECORD = 4
#: The overhead of a row or a change, in addition to its key and value.
ROW_BYTES = 64

#: The estimated size of a row, and the row.
Row = tuple[int, list[object]]


class Image:
    """The store at this moment; :meth:`records` may be read once, while the store changes."""

    def __init__(self, store: Keyspace, with_history: bool = True, is_plain: bool = False) -> None:
        """``is_plain``: even if the store asks for the compact format."""
        self._store = store
        self.revision = store.revision
        self.is_compact = store.is_compact and not is_plain
        self._sets = store.live.sets.frozen() if self.is_compact else Sets()
        self._texts = store.texts.values() if self.is_compact else []
        if self.is_compact and with_history:
            self._texts += store.old_texts.values()
        self._numbers: dict[bytes, int] = {}  # of the texts that were read out
        self._cursor: bytes | None = None  # the last key that was read out
        self._saved: dict[bytes, Item] = {}  # ahead of the cursor, and no longer in the store
        self._head = [
            "head",
            store.revision,
            store.horizon() if with_history else store.revision,  # version 0.2.0 must not read before it
            store.log_time_ms,
            store.hash,
            store.history_revisions,
            store.history_age_ms,
            store.compact_revision,
        ]
        self._leases = sorted((lease, held.ttl_ms) for lease, held in store.leases.items())
        self._dirs = [(path, d.created, d.modified, d.expires) for path, d in store.dirs.items()]
        self._events: Iterable[Event] = store.events.newest_first() if with_history else ()
        store.images.append(self)

    def keep(self, key: bytes, item: Item) -> None:
        """Keep a version that the store is about to drop."""
        if item.mod <= self.revision and (self._cursor is None or key > self._cursor):
            self._saved.setdefault(key, item)

    def close(self) -> None:
        """Release the image; the end of :meth:`records` does so as well."""
        if self in self._store.images:
            self._store.images.remove(self)

    def records(self) -> Iterator[bytes]:
        """The state as records; each takes a millisecond or so, unless one value is larger than that."""
        try:
            yield encode_own(self._head)
            yield from _packed("leases", ((ROW_BYTES, list(pair)) for pair in self._leases))
            yield from _packed("dirs", ((ROW_BYTES + len(path), [path, *rest]) for path, *rest in self._dirs))
            yield from _packed("texts", self._text_rows())
            yield from _packed("sets", self._set_rows(), SETS_PER_RECORD)
            yield from _packed("keys", self._keys())
            yield from _packed("events", chain.from_iterable(map(self._event_rows, self._events)))
        finally:
            self.close()

    def _text_rows(self) -> Iterator[Row]:
        for text in self._texts:
            if text not in self._numbers:
                self._numbers[text] = len(self._numbers)
                yield ROW_BYTES + len(text), [text]

    def _set_rows(self) -> Iterator[Row]:
        for kept in self._sets.all():
            one = make_set(self._sets.pairs_of(kept)) if kept.gone else kept
            items = [[self._numbers[item.value], item.create, item.mod, item.version] for item in one.all_shared()]
            yield one.size, [one.prefix, one.names, one.suffix, one.lease, items, one.data]

    def _version(self, key: bytes, item: Item) -> Row:
        """The fields of a version, and their size with the key."""
        fields: list[object] = list(astuple(item))
        if self.is_compact and key.startswith(TEXT_PREFIXES):
            fields[0] = self._numbers[item.value]
            return ROW_BYTES + len(key), fields
        return ROW_BYTES + len(key) + len(item.value), fields

    def _key_row(self, key: bytes, item: Item) -> Row:
        size, fields = self._version(key, item)
        return size, [key, *fields]

    def _keys(self) -> Iterator[Row]:
        """Every other key with its version at the image's revision; the store may change after each row."""
        live = self._store.live
        listed: Any = live.loose if self.is_compact else live
        while True:
            ahead = list(islice(listed.irange(self._cursor, None, (False, True)), ROWS_PER_RECORD))
            for key in ahead:
                item = live.get(key)
                if item is None or item.mod > self.revision:
                    item = self._saved.get(key) or self._store.version_at(key, self.revision)
                self._saved.pop(key, None)
                self._cursor = key
                if item is not None and not self._sets.has(key):
                    yield self._key_row(key, item)
            if not ahead:
                break
        for key, item in sorted(self._saved.items()):  # they are gone from the store by now
            if not self._sets.has(key):
                yield self._key_row(key, item)

    def _event_rows(self, event: Event) -> Iterator[Row]:
        """An event, last change first, without the versions that a later event or the live keys have.

        An event with many changes takes several rows.
        """
        about = [event.revision, astuple(event.note) if event.note is not None else (), event.digest, event.at_ms]
        part: list[object] = []
        size = ROW_BYTES
        for change in reversed(event.changes):
            if change.prev is None:
                part.append([change.key, change.item is not None, None])
                size += ROW_BYTES + len(change.key)
            else:
                prev_bytes, prev = self._version(change.key, change.prev)
                part.append([change.key, change.item is not None, prev])
                size += prev_bytes
            if size >= RECORD_BYTES:
                yield size, [*about, part]
                part = []
                size = ROW_BYTES
        if part or not event.changes:
            yield size, [*about, part]


class View:
    """The keys of [key, end) at one revision, in order; they may be read in pieces while the store changes."""

    def __init__(self, store: Keyspace, key: bytes, end: bytes, revision: int = 0) -> None:
        """``revision`` 0 is now; raises as :meth:`Keyspace.range` does."""
        store.check_revision(revision)
        self._store = store
        self.revision = revision or store.revision
        self._next = key  # the first key that was not read
        self._end = end
        self.is_over = False
        self._saved: SortedDict[bytes, Item] = SortedDict()  # not read, and no longer in the store
        store.images.append(self)

    def keep(self, key: bytes, item: Item) -> None:
        """Keep a version that the store is about to drop."""
        if item.mod <= self.revision and self._next <= key and (not self._end or key < self._end):
            self._saved.setdefault(key, item)

    def read(self, count: int) -> list[tuple[bytes, Item]]:
        """The next keys, of ``count`` that are in the store now; empty at the end."""
        found: list[tuple[bytes, Item]] = []
        while not found and not self.is_over:
            found = self.step(count)
        return found

    def step(self, count: int) -> list[tuple[bytes, Item]]:
        """Those of the next ``count`` keys in the store that existed at the revision, which may be none."""
        store = self._store
        live = self._store.live
        revision = self.revision
        keys = list(islice(store.known_keys(self._next, self._end), count))
        after = keys[-1] + b"\0" if len(keys) == count else None
        saved = {key: self._saved.pop(key) for key in list(self._saved.irange(None, after, inclusive=(True, False)))}
        found: list[tuple[bytes, Item]] = []
        for key in sorted({*keys, *saved}) if saved else keys:
            item = live.get(key)
            if item is None or item.mod > revision:
                item = saved.get(key) or store.version_at(key, revision)
            if item is not None:
                found.append((key, item))
        if after is None:
            self.is_over = True
            self.close()
        else:
            self._next = after
        return found

    def close(self) -> None:
        """Release the view; reading to its end does so as well."""
        if self in self._store.images:
            self._store.images.remove(self)


def _packed(kind: str, rows: Iterable[Row], rows_max: int = 0) -> Iterator[bytes]:
    """Rows in records of bounded size."""
    batch: list[list[object]] = []
    size = 0
    for row_bytes, row in rows:
        batch.append(row)
        size += row_bytes
        if size >= RECORD_BYTES or len(batch) >= (rows_max or ROWS_PER_RECORD):
            yield encode_own([kind, batch])
            batch = []
            size = 0
    if batch:
        yield encode_own([kind, batch])
