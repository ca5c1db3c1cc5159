"""A store built from the records of an image, one at a time (see ``argosy_core/store/image.py``)."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from .keyspace import Change, Dir, Event, Item, Lease, TreeNote, weight
from .sets import TEXT_PREFIXES, KeySet, check_set
from .store import Store


class Loader:
    """Takes records in their order; :meth:`finish` gives the store.  Raises ``ValueError``."""

    def __init__(self) -> None:
        self._store = Store()
        self._keys: dict[bytes, Item] = {}  # those in no set
        self._texts: list[bytes] = []
        #: what a key was before the oldest event that was read so far
        self._before: dict[bytes, Item | None] = {}
        self._event: Event | None = None  # the oldest so far, whose changes may not all be read
        self._changes: deque[Change] = deque()

    def take(self, record: list[Any]) -> None:
        """Add the next record."""
        store = self._store
        kind = record[0]
        if kind == "head":
            store.revision, store.compacted, store.log_time_ms, store.hash = record[1:5]
            store.history_revisions, store.history_age_ms, store.compact_revision = record[5:]
        elif kind == "leases":
            store.leases.update((lease, Lease(ttl_ms)) for lease, ttl_ms in record[1])
        elif kind == "dirs":
            for path, created, modified, expires in record[1]:
                store.dirs[path] = Dir(created, modified, expires)
                if expires:
                    self._expiry(expires, path)
        elif kind == "texts":
            self._texts += [row[0] for row in record[1]]
        elif kind == "sets":
            for row in record[1]:
                self._set(*row)
        elif kind == "keys":
            for row in record[1]:
                self._key(row[0], Item(store.shared(row[0], self._value(row[1])), *row[2:]))
        elif kind == "events":
            for row in record[1]:
                self._part(*row)
        else:
            raise ValueError(f"unknown record {kind!r}")

    def _value(self, stored: Any) -> bytes:
        """A value, which in the compact format may be the number of a text."""
        value: bytes = self._texts[stored] if type(stored) is int else stored
        return value

    def _set(self, prefix: bytes, names: bytes, suffix: bytes, lease: int, rows: list[Any], data: bytes) -> None:
        store = self._store
        items = [Item(self._value(row[0]), row[1], row[2], row[3], lease, 0) for row in rows]
        one = KeySet(prefix, names, suffix, lease, items, data)
        pairs = check_set(one)
        self._check_lease(lease)
        store.live.sets.add(one, pairs)
        for key, item in pairs:
            store.bytes_plain += weight(key, item)
            if items:
                store.texts.add(item.value)

    def _check_lease(self, lease: int) -> None:
        if lease and lease not in self._store.leases:
            raise ValueError(f"lease {lease:x} does not fit what came before it")

    def _key(self, key: bytes, item: Item) -> None:
        store = self._store
        self._keys[key] = item
        store.bytes_plain += weight(key, item)
        if item.lease:
            self._check_lease(item.lease)
            store.leases[item.lease].keys.add(key)
        if item.expires:
            self._expiry(item.expires, key.decode("utf-8"))

    def _expiry(self, at_ms: int, path: str) -> None:
        if type(at_ms) is not int or type(path) is not str:
            raise ValueError(f"{path!r} cannot end at {at_ms!r}")
        self._store.expiries.append((at_ms, path))

    def _part(self, revision: int, note: list[Any], digest: int, at_ms: int, rows: list[Any]) -> None:
        """Changes of one revision, the last one first."""
        if self._event is None or self._event.revision != revision:
            self._close_event()
            if note and note[4] is not None:
                note[4] = tuple(note[4])
            self._event = Event(revision, (), TreeNote(*note) if note else None, digest, at_ms)
        for key, written, plain in rows:
            item = self._before[key] if key in self._before else self._keys.get(key) or self._store.live.get(key)
            if not written:
                item = None
            elif item is None:
                raise ValueError(f"revision {revision} does not fit what came after it")
            prev = Item(self._old_value(key, plain[0]), *plain[1:]) if plain is not None else None
            self._before[key] = prev
            self._changes.appendleft(Change(key, item, prev))
            if prev is not None:
                self._superseded(key, prev, revision)

    def _old_value(self, key: bytes, stored: Any) -> bytes:
        store = self._store
        value = self._value(stored)
        return store.old_texts.add(store.texts.find(value)) if key.startswith(TEXT_PREFIXES) else value

    def _superseded(self, key: bytes, prev: Item, revision: int) -> None:
        store = self._store
        store.history.setdefault(key, []).append((revision, prev))  # reversed at the end
        store.bytes_history += weight(key, prev)

    def _close_event(self) -> None:
        if self._event is not None:
            self._store.events.prepend(replace(self._event, changes=tuple(self._changes)))
            self._changes.clear()

    def _find_compacted(self) -> None:
        """The head has the store's horizon; the events may begin before that."""
        store = self._store
        if store.events and store.events.oldest.revision <= store.compacted:
            before = store.events.oldest.revision - 1
            store.compacted = before if before > 1 or store.compact_revision > 1 else 0  # revision 1 has no event

    def finish(self) -> Store:
        """The store, once all records were taken."""
        self._close_event()
        self._find_compacted()
        self._store.live.update(self._keys)
        for versions in self._store.history.values():
            versions.reverse()
        self._store.deleted.update([key for key in self._store.history if key not in self._store.live])
        heapq.heapify(self._store.expiries)
        return self._store


def load(records: Iterable[list[Any]]) -> Store:
    """A store from all its decoded records."""
    loader = Loader()
    for record in records:
        loader.take(record)
    return loader.finish()
