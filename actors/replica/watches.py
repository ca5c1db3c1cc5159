"""Delivers events of the store to watchers.  A part of the Raft peer."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from argosy_core.store.store import Event, StoreError
from argosy_core.store.watch import HistoryIndex, WatchHub, part_of

from .messages import Watch, Watched, Watching
from .state import Replica

#: Bytes that an event takes beside its keys and values.
EVENT_BYTES: Final = 200


def bytes_of(event: Event) -> int:
    """The size of an event, as limits on answers count it."""
    return EVENT_BYTES + sum(len(c.key) + (len(c.item.value) if c.item else 0) for c in event.changes)


class Watches:
    """The open watches of this peer, each with the actor that receives its events."""

    def __init__(self, replica: Replica, incarnation: int) -> None:
        """Watch ids include the peer's ``incarnation``, so an ``Unwatch`` meant for an earlier one finds nothing."""
        self._replica = replica
        self._hub = WatchHub()
        self._index = HistoryIndex()
        self._open: dict[int, Watch] = {}
        self._next = 1 + (incarnation << 32)

    def __len__(self) -> int:
        return len(self._open)

    def add(self, message: Watch) -> Watching:
        """Watch from now on, or from a revision in the past; raises ``StoreError`` (compacted) if that is too old."""
        store = self._replica.store
        backlog: list[Event] = []
        size = 0
        for past in self._history(message) if 0 < message.start <= store.revision else ():
            event = part_of(past, message.key, message.end)
            if event is None:
                continue
            backlog.append(event)
            size += bytes_of(event)
            if 0 < message.piece < size:
                message.subscriber.offer(Watched(0, backlog))
                return Watching(0, store.revision)
        watch = self._next
        self._next += 1
        is_single = message.end == message.key + b"\0"  # the hub finds single keys faster than ranges
        self._hub.add(watch, message.key, None if is_single else message.end)
        self._open[watch] = message
        if backlog:
            self._deliver(watch, backlog)
        return Watching(watch, store.revision)

    def _history(self, message: Watch) -> Iterable[Event]:
        """Past events that may concern a watch."""
        store = self._replica.store
        if not message.behind_max or message.start < store.first_revision:
            return store.events_since(message.start)
        revisions = self._index.revisions(store, message.key, message.end, message.start)
        if len(revisions) > message.behind_max:
            raise StoreError("compacted", f"more than {message.behind_max} events follow revision {message.start}")
        return [store.events_from(revision, 1)[0] for revision in revisions]

    def progress(self, watch: int) -> int:
        """The revision up to which the events of a watch were sent; 0 if it has ended."""
        return self._replica.store.revision if watch in self._open else 0

    def remove(self, watch: int) -> None:
        """End a watch."""
        self._hub.remove(watch)
        self._open.pop(watch, None)

    def clear(self) -> None:
        """End all watches: the events since are unknown, and every watcher reads its range again."""
        self._hub = WatchHub()
        self._index = HistoryIndex()
        self._open.clear()

    def notify(self, events: list[Event]) -> None:
        """Deliver events that were just applied."""
        for watch, matched in self._hub.match(events).items():
            self._deliver(watch, matched)

    def _deliver(self, watch: int, events: list[Event]) -> None:
        self._replica.raft.note_client()
        wanted = self._open[watch]
        seen = [event for event in events if event.revision >= wanted.start]
        if seen and not wanted.subscriber.offer(Watched(watch, seen)):
            self.remove(watch)
            self._replica.counters.watches_dropped += 1
