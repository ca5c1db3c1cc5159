"""Clients that watch over gRPC, and record each response.  They resume as etcd's own client does."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from ...histories.records import Event, History, Pair, Response, Watch
from ..members import Members
from .callers import pair_of, range_of
from .connection import Connection, StatusError

#: Seconds that a read waits, and the mean time between two requests for a progress notification.
_READ_S, _PROGRESS_S = 0.1, 0.05
#: Seconds for which a stream is kept.  A long one lasts through a fault of its member.
_LIFETIMES_S = (0.1, 0.3, 1.0, 5.0)
_DELETE, _NO_PUT, _NO_DELETE = 1, 0, 1


class Watcher:
    """Several watches on one stream, which moves among the members.  ``wanted`` says where each one begins."""

    def __init__(
        self, members: Members, history: History, wanted: Sequence[Watch], decode: Callable[[Any], Pair] = pair_of
    ) -> None:
        self._members = members
        self._history = history
        self._wanted = wanted
        self._decode = decode
        self._random = random.Random()
        self._connection: Connection | None = None
        self._created: dict[int, Watch] = {}
        self._end = self._progress_at = 0.0
        #: for each watch, the revision at which it resumes; 0 for the member's next one
        self.starts = [watch.start for watch in wanted]

    def step(self) -> None:
        try:
            if self._connection is None:
                self._open()
            else:
                self._read(self._connection)
        except OSError, StatusError:
            self.close()
            time.sleep(_READ_S)

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _open(self) -> None:
        self._connection = Connection(self._members, self._random.choice(self._members.numbers), 2.0)
        self._connection.open("Watch", "Watch")
        self._created = {}
        self._end = time.monotonic() + self._random.choice(_LIFETIMES_S)
        for number, watch in enumerate(self._wanted):
            request = {
                **range_of(watch.keys),
                "watch_id": number + 1,
                "start_revision": self.starts[number],
                "prev_kv": watch.has_previous,
                "progress_notify": True,
                "filters": [_NO_PUT] * (not watch.has_puts) + [_NO_DELETE] * (not watch.has_deletes),
            }
            self._connection.send({"create_request": request})

    def _read(self, connection: Connection) -> None:
        if time.monotonic() > self._progress_at:
            self._progress_at = time.monotonic() + self._random.expovariate(1 / _PROGRESS_S)
            connection.send({"progress_request": {}})
        try:
            message = connection.receive(_READ_S)
        except TimeoutError:
            pass
        else:
            if message is None:
                raise ConnectionResetError("the stream has ended")
            self._take(message)
        if time.monotonic() > self._end:
            self.close()

    def _take(self, message: Any) -> None:
        number = message.watch_id - 1
        if message.canceled:
            if message.compact_revision:
                self._record(number, Response(is_compacted=True), message.compact_revision)
            self.close()
        elif message.created:
            assert number not in self._created, f"created twice: {message}"
            self.starts[number] = self.starts[number] or message.header.revision + 1
            self._created[number] = replace(self._wanted[number], start=self.starts[number], responses=[])
            self._history.watches.append(self._created[number])
        elif message.events:
            events = tuple(map(self._event, message.events))
            self._record(number, Response(events), events[-1].revision + 1)
        else:
            for notified in self._created if message.watch_id == -1 else [number]:
                self._record(notified, Response(progress=message.header.revision), message.header.revision + 1)

    def _record(self, number: int, response: Response, start: int) -> None:
        self._created[number].responses.append(replace(response, compaction=self._history.compaction))
        self.starts[number] = start

    def _event(self, event: Any) -> Event:
        pair = None if event.type == _DELETE else self._decode(event.kv)
        previous = self._decode(event.prev_kv) if event.HasField("prev_kv") else None
        return Event(event.kv.mod_revision, event.kv.key, pair, previous)


class JumpingWatcher(Watcher):
    """Does not resume: it starts anew in the past, at the compacted revision, in the future, or now."""

    def _open(self) -> None:
        newest, compaction = max(self.starts), self._history.compaction
        for number in range(len(self.starts)):
            near = (newest + self._random.randint(-60, 20), compaction + self._random.randint(-1, 1), 0)
            self.starts[number] = max(0, self._random.choice(near))
        super()._open()
