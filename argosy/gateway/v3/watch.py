"""The v3 watch stream: several watches in one call."""

from __future__ import annotations

from typing import Any

from argosy_core.store import auth
from kernel.errors import code_of

from ..subscriptions import GATEWAY_WATCHES_MAX, Batch, WatchSubscription
from . import convert
from .call import Call
from .convert import V3Error
from .encoding import lean
from .exchange import Message
from .progress import NO_WATCH, Progress
from .stream import Messages

#: Watches on one connection; the gateway's limit is ``subscriptions.GATEWAY_WATCHES_MAX``.
CONNECTION_WATCHES_MAX = 5_000
#: Watches of a closed stream that end in one turn of the loop.
CLOSES_PER_TURN = 200
#: Bytes of events in one message of a watch that takes fragments.
FRAGMENT_BYTES = 1_500_000


def need_watch(call: Call, asked: Message | None) -> None:
    """Raise :class:`V3Error` unless the caller may create this watch, if it asks for one."""
    if asked is not None:
        call.need(auth.READ, asked["key"], convert.end_of(asked["range_end"]))


class _Watch:
    """One watch of a stream."""

    def __init__(self, stream: WatchStream, ident: int, asked: Message) -> None:
        self._stream = stream
        self.ident = ident
        self._key = asked["key"] or b"\0"  # etcd: no key is the first one
        self._end = convert.end_of(asked["range_end"])
        self._no_put = 0 in asked["filters"]
        self._no_delete = 1 in asked["filters"]
        self._prev = asked["prev_kv"]
        self._fragment = asked["fragment"]
        self._start = max(0, asked["start_revision"])
        self._has_sent = False  # an event
        self.wants_progress: bool = asked["progress_notify"]
        self.is_created = False
        self.is_quiet = True
        self.position = 0
        self.subscription = WatchSubscription(stream.backend, self._key, self._end, self._start, self)

    def watching(self, revision: int) -> None:
        """Report that the watch was created; one without a start gets the events after the reported revision."""
        self.is_created = True
        self.position = self.subscription.next - 1
        self._stream.send(self.ident, revision if self._start else self.position, created=True)
        self._stream.creation_ended()

    def take(self, batch: Batch) -> bool:
        """Send what the filters let through."""
        begins = self._stream.backend.store().compact_revision if self._prev else 0
        form = (self._no_put, self._no_delete, self._prev, begins, type(self._stream.exchange))
        shown = batch.once(form, lambda: self._show(batch, begins))
        if shown:
            self.is_quiet = False
            self._has_sent = True
            self.position = batch.events[-1].revision
            self._send(shown, self.position)
        return not self._stream.full

    def _show(self, batch: Batch, begins: int) -> list[bytes]:
        shown: list[dict[str, Any]] = []
        for event in batch.events:  # what was before the beginning of history is not shown
            prev = self._prev and event.revision > begins
            shown += convert.event_answers(event, self._key, self._end, self._no_put, self._no_delete, prev)
        return [self._stream.exchange.encode_items("events", [event]) for event in shown]

    def _send(self, shown: list[bytes], revision: int) -> None:
        if not self._fragment:
            self._stream.send(self.ident, revision, events=shown)
            return
        pieces: list[list[bytes]] = [[]]
        size = 0
        for event in shown:
            if pieces[-1] and size + len(event) > FRAGMENT_BYTES:
                pieces.append([])
                size = 0
            pieces[-1].append(event)
            size += len(event)
        for piece in pieces[:-1]:
            self._stream.send(self.ident, revision, fragment=True, events=piece)
        self._stream.send(self.ident, revision, events=pieces[-1])

    def lost(self, error: BaseException) -> None:
        """Cancel the watch; if its revision was compacted, name the first one that is left."""
        stream = self._stream
        store = self._stream.backend.store()
        if code_of(error) == "compacted":
            if not self.is_created:  # etcd creates a watch before it reads the history
                stream.send(self.ident, store.revision, created=True)
            lag = f"the watcher lagged behind at revision {self.subscription.next}: read again, then watch from there"
            reason = lag if self._has_sent else ""
            stream.send(self.ident, 0, canceled=True, compact_revision=store.first_revision, cancel_reason=reason)
        elif self.is_created:
            stream.send(self.ident, store.revision, canceled=True, cancel_reason=str(convert.error_of(error)))
        else:
            stream.refuse_creation(str(convert.error_of(error)))
        stream.forget(self.ident)
        if not self.is_created:
            stream.creation_ended()


class WatchStream:
    """All watches of one request."""

    def __init__(self, call: Call, messages: Messages) -> None:
        self._call = call
        self._messages = messages
        self.backend = call.backend
        self.exchange = call.exchange
        placed = call.exchange.caller.placed
        self._link = call.exchange.link if placed is None else placed.service  # A service has one limit in all.
        self._watches: dict[int, _Watch] = {}
        self._next = 0
        self._creating = False
        self._closed = False
        self._progress = Progress(self.backend, self._watches, self.send, lambda: self.full)

    def start(self) -> None:
        """Create, cancel and report as the messages ask."""
        self.exchange.on_close(self._close)
        self.exchange.on_drain(self._drained)
        self._messages.wake = self._next_request
        if not self._messages.is_open:
            self.exchange.begin()
        self._next_request()

    @property
    def full(self) -> bool:
        """Whether the reader is behind, or gone."""
        return self._closed or self.exchange.full

    def _next_request(self) -> None:
        """Handle the requests of a stream in order."""
        while not (self._creating or self.full):
            try:
                m = self._messages.next()
                if m is None:
                    break
                if not self.exchange.streaming:  # the first one of an open body
                    need_watch(self._call, m["create_request"])
                    self.exchange.begin()
            except V3Error as error:
                self._close()
                self.exchange.refuse(error)
                return
            self._serve(m)
        self.exchange.hold(self._creating or self.exchange.full or self._messages.resting)

    def _serve(self, m: Message) -> None:
        if m["create_request"] is not None:
            self._create(m["create_request"])
        elif m["cancel_request"] is not None:
            self._cancel(m["cancel_request"]["watch_id"])
        elif m["progress_request"] is not None:
            self._progress.request()

    def creation_ended(self) -> None:
        """The watch that was being created has an outcome."""
        if self._creating:
            self._creating = False
            self._next_request()

    def send(self, ident: int, revision: int, events: list[bytes] | None = None, **fields: object) -> None:
        """One message."""
        if not self._closed:
            self.exchange.send({"header": self._call.header(revision), **lean(watch_id=ident, **fields)}, events)

    def refuse_creation(self, reason: str) -> None:
        """Answer a request for a watch that is not created."""
        self.send(NO_WATCH, self.backend.store().revision, created=True, canceled=True, cancel_reason=reason)

    def _create(self, asked: Message) -> None:
        if refusal := self._refusal(asked):
            self.refuse_creation(refusal)
            return
        ident = asked["watch_id"]
        if not ident:
            while self._next in self._watches:
                self._next += 1
            ident = self._next
            self._next += 1
        watch = self._watches[ident] = _Watch(self, ident, asked)
        self.backend.watches[self._link] += 1
        if watch.wants_progress:
            self._progress.notify_periodically()
        self._creating = True
        watch.subscription.end_when(self._call.watch_check(asked["key"], convert.end_of(asked["range_end"])))
        watch.subscription.open()

    def _refusal(self, asked: Message) -> str:
        """Why a watch cannot be created; empty if it can."""
        try:
            self._call.identify()  # a token may have ended while the stream was open
            need_watch(self._call, asked)
        except V3Error as error:
            return error.reason
        end = convert.end_of(asked["range_end"])
        if end and end <= asked["key"]:
            return "mvcc: watcher range is empty"
        if asked["watch_id"] and asked["watch_id"] in self._watches:
            return "mvcc: duplicate watch ID provided on the WatchStream"
        if self.backend.watches[self._link] >= CONNECTION_WATCHES_MAX:
            return f"connection_watches_max: this connection has {CONNECTION_WATCHES_MAX} watches already"
        if len(self.backend.subscriptions) >= GATEWAY_WATCHES_MAX:
            return f"gateway_watches_max: this member serves {GATEWAY_WATCHES_MAX} watches already; ask another one"
        return ""

    def _left(self, count: int) -> None:
        self.backend.watches[self._link] -= count
        if not self.backend.watches[self._link]:
            del self.backend.watches[self._link]

    def _cancel(self, ident: int) -> None:
        watch = self._watches.get(ident)
        if watch is not None:
            watch.subscription.close()
            self.send(ident, self.backend.store().revision, canceled=True)
            self.forget(ident)

    def forget(self, ident: int) -> None:
        """A watch has ended; the stream stays open for others, and for the client to close."""
        if self._watches.pop(ident, None) is not None:
            self._left(1)
        self._progress.forget(ident)

    def _drained(self) -> None:
        for watch in list(self._watches.values()):
            watch.subscription.resume()
        self._progress.resume()
        self._next_request()

    def _close(self) -> None:
        self._closed = True
        self._progress.close()
        self._messages.close()
        self._end_watches()

    def _end_watches(self) -> None:
        """Thousands take several turns."""
        for _ in range(min(len(self._watches), CLOSES_PER_TURN)):
            self._watches.popitem()[1].subscription.close()
            self._left(1)
        if self._watches:
            self.backend.after(0, self._end_watches)
