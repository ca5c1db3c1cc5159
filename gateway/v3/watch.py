"""The v3 watch stream: several watches in one call."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from brain import auth
from kernel.errors import code_of

from ..subscriptions import GATEWAY_WATCHES_MAX, Batch, WatchSubscription
from . import convert
from .call import Call
from .convert import V3Error
from .encoding import lean
from .exchange import Message
from .stream import Messages

#: Seconds between two progress notifications to a watch that asked for them and has no events.
PROGRESS_S = 600.0
#: Watches on one connection; the gateway's limit is ``subscriptions.GATEWAY_WATCHES_MAX``.
CONNECTION_WATCHES_MAX = 5_000
#: Bytes of events in one message of a watch that takes fragments.
FRAGMENT_BYTES = 1_500_000


class _Watch:
    """One watch of a stream."""

    def __init__(self, stream: WatchStream, ident: int, asked: Message) -> None:
        self._stream = stream
        self.ident = ident
        self._key = asked["key"] or b"\0"  # etcd: no key is the first one
        self._end = convert.end_of(asked["range_end"])
        self._no_put, self._no_delete = 0 in asked["filters"], 1 in asked["filters"]
        self._prev = asked["prev_kv"]
        self._fragment = asked["fragment"]
        self.progress = asked["progress_notify"]
        self._quiet = True
        self.subscription = WatchSubscription(
            stream.backend, self._key, self._end, max(0, asked["start_revision"]), self
        )

    def watching(self, revision: int) -> None:
        """Report that the watch was created."""
        self._stream.send(self.ident, revision, created=True)
        self._stream.creation_ended()

    def take(self, batch: Batch) -> bool:
        """Send what the filters let through."""
        begins = self._stream.backend.store().compact_revision if self._prev else 0
        form = (self._no_put, self._no_delete, self._prev, begins, type(self._stream.exchange))
        shown = batch.once(form, lambda: self._show(batch, begins))
        if shown:
            self._quiet = False
            self._send(shown, batch.events[-1].revision)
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
        """Cancel the watch because its revision was compacted, and name the first one that is left."""
        store = self._stream.backend.store()
        if code_of(error) != "compacted":
            text = str(convert.error_of(error))
            self._stream.send(self.ident, store.revision, canceled=True, cancel_reason=text)
        else:
            if not self.subscription.next or self._quiet:  # etcd creates a watch before it reads the history
                self._stream.send(self.ident, store.revision, created=True)
            lag = f"the watcher lagged behind at revision {self.subscription.next}: read again, then watch from there"
            behind = "" if self._quiet else lag
            self._stream.send(self.ident, 0, canceled=True, compact_revision=store.first_revision, cancel_reason=behind)
        self._stream.forget(self.ident)
        self._stream.creation_ended()

    def notify_progress(self) -> None:
        """Send a progress notification if no event was sent for a while."""
        if self._quiet:
            self._stream.send(self.ident, self.subscription.delivered_up_to)
        self._quiet = True


class WatchStream:
    """All watches of one request."""

    def __init__(self, call: Call, messages: Messages) -> None:
        self._call = call
        self._messages = messages
        self.backend = call.backend
        self.exchange = call.exchange
        self._link = call.exchange.link
        self._watches: dict[int, _Watch] = {}
        self._next = 0
        self._creating = False
        self._closed = False
        self._reports = 0  # that were asked for and not sent
        self._notifying: list[_Watch] = []
        self._stop: Callable[[], None] = lambda: None

    def start(self) -> None:
        """Create, cancel and report as the messages ask; raises :class:`V3Error` for what may not be watched."""
        for m in self._messages.given:
            if m["create_request"] is not None:
                self._need(m["create_request"])
        self.exchange.on_close(self._close)
        self.exchange.on_drain(self._drained)
        self._messages.wake = self._next_request
        if not self._messages.is_open:
            self.exchange.begin()
        self._next_request()

    def _need(self, asked: Message) -> None:
        self._call.need(auth.READ, asked["key"], convert.end_of(asked["range_end"]))

    @property
    def full(self) -> bool:
        """Whether the reader is behind."""
        return self.exchange.full

    def _next_request(self) -> None:
        """Handle the requests of a stream in order."""
        while not (self._creating or self._closed or self.full):
            try:
                m = self._messages.next()
                if m is None:
                    break
                if not self.exchange.streaming:  # the first one of an open body
                    if m["create_request"] is not None:
                        self._need(m["create_request"])
                    self.exchange.begin()
            except V3Error as error:
                self._close()
                self.exchange.refuse(error)
                return
            self._serve(m)
        self.exchange.hold(self._creating or self.full or self._messages.resting)

    def _serve(self, m: Message) -> None:
        if m["create_request"] is not None:
            self._create(m["create_request"])
        elif m["cancel_request"] is not None:
            self._cancel(m["cancel_request"]["watch_id"])
        elif m["progress_request"] is not None:
            self._report()

    def _report(self) -> None:
        """The revision that every watch of this stream has reached."""
        if not self._reports:
            self.backend.after(0, self._send_reports)
        self._reports += 1

    def _send_reports(self) -> None:
        reports, self._reports = self._reports, 0
        if self._closed:
            return
        delivered = [watch.subscription.delivered_up_to for watch in self._watches.values()]
        revision = min(delivered, default=self.backend.store().revision)
        for _ in range(reports):
            self._call.send(revision, watch_id="-1")

    def creation_ended(self) -> None:
        """The watch that was being created has an outcome."""
        if self._creating:
            self._creating = False
            self._next_request()

    def send(self, ident: int, revision: int, events: list[bytes] | None = None, **fields: object) -> None:
        """One message."""
        self.exchange.send({"header": self._call.header(revision), **lean(watch_id=ident, **fields)}, events)

    def _create(self, asked: Message) -> None:
        ident = asked["watch_id"]
        if ident in self._watches and ident:
            self.send(
                ident,
                self.backend.store().revision,
                created=True,
                canceled=True,
                cancel_reason="mvcc: duplicate watch ID provided on the WatchStream",
            )
            return
        try:
            self._call.identify()  # a token may have ended while the stream was open
            self._need(asked)
        except V3Error as error:
            self.send(-1, self.backend.store().revision, created=True, canceled=True, cancel_reason=error.reason)
            return
        end = convert.end_of(asked["range_end"])
        if end and end <= asked["key"]:
            self.send(
                -1,
                self.backend.store().revision,
                created=True,
                canceled=True,
                cancel_reason="mvcc: watcher range is empty",
            )
            return
        if refusal := self._refusal():
            self.send(ident, self.backend.store().revision, created=True, canceled=True, cancel_reason=refusal)
            return
        if not ident:
            while self._next in self._watches:
                self._next += 1
            ident = self._next
            self._next += 1
        watch = self._watches[ident] = _Watch(self, ident, asked)
        self.backend.watches[self._link] += 1
        if watch.progress:
            self._stop()
            self._stop = self.backend.every(PROGRESS_S, self._notify_progress).cancel
        self._creating = True
        watch.subscription.open()

    def _refusal(self) -> str:
        """Why there may not be another watch; empty if there may."""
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
        if not self._watches:
            self._stop()

    def _notify_progress(self) -> None:
        self._notifying = [watch for watch in self._watches.values() if watch.progress]
        self.backend.turns.add(self)

    def step(self) -> bool:
        """Send a progress notification to a watch."""
        if self._notifying and not self._closed:
            watch = self._notifying.pop()
            if self._watches.get(watch.ident) is watch:
                watch.notify_progress()
        return bool(self._notifying) and not self._closed

    def _drained(self) -> None:
        for watch in list(self._watches.values()):
            watch.subscription.resume()
        self._next_request()

    def _close(self) -> None:
        self._closed = True
        self._stop()
        for watch in self._watches.values():
            watch.subscription.close()
        self._left(len(self._watches))
        self._watches.clear()
