"""The recent events of the ranges that agents follow at this voter.

One watch on the store feeds all ranges, and all agents that follow a range read the same log.  The logs are only a
cache of the store's history, so any other voter can continue a stream.
"""

from __future__ import annotations

from bisect import bisect_left

from argosy_core.store.store import Event, Store, StoreError
from argosy_core.store.watch import HistoryIndex, WatchHub, part_of

from .shared_ranges import encode_event

#: Events that are kept of one range.  An agent that lacks older ones reads the range again.
_EVENTS_MAX = 5_000
#: Past revisions that are examined for one watch.  An agent that is further behind reads the range again.
_BEHIND_MAX = 1_000


def _revision_of(event: Event) -> int:
    return event.revision


def _range_of(key: bytes, end: bytes | None) -> tuple[bytes, bytes | None]:
    """The hub finds single keys faster than ranges."""
    return key, None if end == key + b"\0" else end


class RangeLog:
    """All events of one range from the revision ``since`` on."""

    def __init__(self, number: int, key: bytes, end: bytes | None, since: int) -> None:
        self.number = number
        self.key = key
        self.end = end
        self.since = since
        self.events: list[Event] = []
        self._encoded: dict[int, bytes] = {}  # by revision

    def encoded(self, event: Event) -> bytes:
        """Return one of the events of a shared range in the form that all its readers get."""
        if event.revision not in self._encoded:
            self._encoded[event.revision] = encode_event(event)
        return self._encoded[event.revision]

    def position(self, revision: int) -> int:
        """Return the index of the first event that has at least this revision."""
        return bisect_left(self.events, revision, key=_revision_of)

    def has_events_from(self, revision: int) -> bool:
        """Return whether a reader that continues at this revision lacks any event, kept or not."""
        return revision < self.since or (bool(self.events) and revision <= self.events[-1].revision)

    def trim(self, count: int) -> None:
        """Forget the oldest events."""
        if count > 0:
            self.since = self.events[count - 1].revision + 1
            for event in self.events[:count]:
                self._encoded.pop(event.revision, None)
            del self.events[:count]


class RangeLogs:
    """The logs of all followed ranges, which are complete up to ``revision``."""

    def __init__(self, store: Store, logs_max: int | None = None) -> None:
        self.store = store
        self.revision = store.revision
        self.examined = 0  # past revisions, as a measure of the work that new watches have caused
        self._hub = WatchHub(logs_max)
        self._index = HistoryIndex()
        self._by_range: dict[tuple[bytes, bytes | None], RangeLog] = {}
        self._by_number: dict[int, RangeLog] = {}
        self._last_number = 0

    def __len__(self) -> int:
        return len(self._by_number)

    def all(self) -> list[RangeLog]:
        """Return every log."""
        return list(self._by_number.values())

    def has(self, key: bytes, end: bytes | None) -> bool:
        """Return whether a range has a log."""
        return _range_of(key, end) in self._by_range

    def open(self, key: bytes, end: bytes | None, start: int) -> RangeLog:
        """Return the log of a range, with its events from ``start`` on.  Raises ``StoreError`` if that is too old."""
        key, end = _range_of(key, end)
        log = self._by_range.get((key, end))
        since = self.revision + 1 if log is None else log.since
        past = self._history(key, end, start, since) if start < since else []
        if log is None:
            self._last_number += 1
            log = RangeLog(self._last_number, key, end, since)
            self._hub.add(log.number, key, end)
            self._by_range[key, end] = log
            self._by_number[log.number] = log
        log.events[:0] = past
        log.since = min(since, start)
        return log

    def close(self, log: RangeLog) -> None:
        """Stop following a range."""
        self._hub.remove(log.number)
        del self._by_range[log.key, log.end]
        del self._by_number[log.number]

    def append(self, events: list[Event]) -> list[tuple[RangeLog, list[Event]]]:
        """Take the store's next events.  Returns the logs that have grown, each with its new events."""
        grown: list[tuple[RangeLog, list[Event]]] = []
        for number, matched in self._hub.match(events).items():
            added = [event for event in matched if event.changes]
            if added:
                log = self._by_number[number]
                log.events += added
                log.trim(len(log.events) - _EVENTS_MAX)
                grown.append((log, added))
        if events:
            self.revision = events[-1].revision
        return grown

    def _history(self, key: bytes, end: bytes | None, start: int, before: int) -> list[Event]:
        revisions = self._index.revisions(self.store, key, end, start)
        del revisions[bisect_left(revisions, before) :]
        if len(revisions) > _BEHIND_MAX:
            raise StoreError("compacted", f"more than {_BEHIND_MAX} events follow revision {start}")
        self.examined += len(revisions)
        found: list[Event] = []
        for revision in revisions:
            part = part_of(self.store.events_from(revision, 1)[0], key, end)
            if part is not None and part.changes:
                found.append(part)
        return found
