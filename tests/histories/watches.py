"""The guarantees for watches: what each one delivered is compared with the events of the model."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from operator import attrgetter

from .records import Event, Guarantee, Response, Violation, Watch
from .replay import Replay


class WatchCheck:
    """Follows the responses of one watch."""

    def __init__(self, watch: Watch, replay: Replay) -> None:
        self._watch = watch
        self._events = replay.events
        self._delivered: set[tuple[int, bytes]] = set()
        self._last = 0  # the highest revision of an event
        self._progress = 0  # that of a progress notification

    def run(self) -> Iterator[Violation]:
        for response in self._watch.responses:
            if response.is_compacted:
                found = self._compacted(response)
            else:
                found = self._notified(response.progress) if response.progress else self._received(response)
            for guarantee, text in found:
                yield Violation(guarantee, f"{self._watch}: {text}")

    @property
    def _next(self) -> int:
        """The revision at which the client would resume."""
        return max(self._watch.start, self._last + 1, self._progress + 1)

    def _expected(self, start: int, end: int) -> list[Event]:
        """Its events from revision ``start`` up to ``end``, exclusive."""
        first, stop = (bisect_left(self._events, revision, key=attrgetter("revision")) for revision in (start, end))
        return [event for event in self._events[first:stop] if self._watch.covers(event)]

    def _compacted(self, response: Response) -> Iterator[tuple[Guarantee, str]]:
        if self._next >= response.compaction:
            yield Guarantee.RESUMABLE, f"canceled at {self._next}, though history begins at {response.compaction}"

    def _notified(self, revision: int) -> Iterator[tuple[Guarantee, str]]:
        if missing := self._expected(self._next, revision + 1):
            yield Guarantee.BOOKMARKABLE, f"progress {revision} came before {missing[0]}"
        if revision + 1 < self._next:  # etcd's client resumes right after it
            yield Guarantee.BOOKMARKABLE, f"progress {revision} goes back from {self._next - 1}"
        self._progress = max(self._progress, revision)

    def _received(self, response: Response) -> Iterator[tuple[Guarantee, str]]:
        for event in response.events:
            yield from self._placed(event)
            yield from self._accurate(event, response.compaction)
            self._delivered.add((event.revision, event.key))
            self._last = max(self._last, event.revision)
        together = {(event.revision, event.key) for event in response.events}
        for revision in sorted({event.revision for event in response.events}):
            if missing := [e for e in self._expected(revision, revision + 1) if (revision, e.key) not in together]:
                yield Guarantee.ATOMIC, f"a response with revision {revision} lacks {missing[0]}"

    def _placed(self, event: Event) -> Iterator[tuple[Guarantee, str]]:
        if (event.revision, event.key) in self._delivered:
            yield Guarantee.UNIQUE, f"{event} came again"
        elif event.revision < self._last:
            yield Guarantee.ORDERED, f"{event} came after revision {self._last}"
        elif event.revision < self._watch.start:
            yield Guarantee.RESUMABLE, f"{event} is before the start"
        elif event.revision <= self._progress:
            yield Guarantee.BOOKMARKABLE, f"{event} came after progress {self._progress}"
        elif missing := self._expected(self._next, event.revision):
            yield Guarantee.RELIABLE if self._last else Guarantee.RESUMABLE, f"{missing[0]} is missing before {event}"

    def _accurate(self, event: Event, compaction: int) -> Iterator[tuple[Guarantee, str]]:
        expected = [right for right in self._expected(event.revision, event.revision + 1) if right.key == event.key]
        accepted = expected if self._watch.has_previous else []
        if not self._watch.has_previous or event.revision <= compaction:  # the previous pair may be gone
            accepted = accepted + [right._replace(previous=None) for right in expected]
        if event not in accepted:
            yield Guarantee.ACCURATE, f"{event} is none of {accepted}"
