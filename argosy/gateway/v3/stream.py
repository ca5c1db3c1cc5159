"""Calls whose request is a stream: its messages, taken one at a time, and the handler of lease keepalives."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable

from actors.replica.messages import KeepAlive

from .call import Call
from .convert import V3Error
from .encoding import lean
from .exchange import Exchange, Message

#: Keepalives that are sent to the Raft peer together.
KEEPALIVES_MAX = 1000
#: Messages that are taken before other work has its turn.
DOCUMENTS_PER_TURN = 100

#: ``after(seconds, action)`` sets a timer.
After = Callable[[float, Callable[[], None]], object]


class Messages:
    """The messages of a request that has arrived completely."""

    def __init__(self, given: Iterable[Message] = (), after: After | None = None) -> None:
        """Without ``after``, all of them may be taken in one turn."""
        self.given = deque(given)
        #: Called when :meth:`next` may have another message.
        self.wake: Callable[[], None] = _nothing
        self._after = after
        self._taken = 0  # in this turn

    def next(self) -> Message | None:
        """The next message; None if there is none now, or they are :attr:`over`."""
        message = None if self.resting else self._take()
        if message is not None and self._after is not None:
            self._taken += 1
            if self.resting:
                self._after(0, self._rested)
        return message

    def _take(self) -> Message | None:
        return self.given.popleft() if self.given else None

    def _rested(self) -> None:
        self._taken = 0
        self.wake()

    def close(self) -> None:
        """Drop the messages and their handler."""
        self.given.clear()
        self.wake = _nothing

    @property
    def over(self) -> bool:
        """Whether there will be no more."""
        return not self.given

    @property
    def is_open(self) -> bool:
        """Whether the messages are taken while the request is arriving."""
        return False

    @property
    def resting(self) -> bool:
        """Whether this turn of the loop has had its share of messages."""
        return self._taken >= DOCUMENTS_PER_TURN


def _nothing() -> None:
    """Nobody waits for messages."""


class OpenMessages(Messages):
    """The messages of a request that is still arriving."""

    def __init__(self, exchange: Exchange, after: After) -> None:
        super().__init__((), after)
        self._exchange = exchange
        self._failure: V3Error | None = None
        exchange.on_message(self._arrived)

    def _arrived(self) -> None:
        self.wake()

    def next(self) -> Message | None:
        """The next message, if there is one now; raises :class:`V3Error` from the first invalid one on."""
        if self._failure is None:
            try:
                return super().next()
            except V3Error as error:
                self._failure = error
        raise self._failure

    def _take(self) -> Message | None:
        return self._exchange.next_message()

    @property
    def over(self) -> bool:
        """Whether there will be no more."""
        return self._exchange.exhausted

    @property
    def is_open(self) -> bool:
        """Always."""
        return True


class KeepAlives:
    """``/v3/lease/keepalive``: an answer for every message, in order."""

    def __init__(self, call: Call, messages: Messages) -> None:
        self._call = call
        self._messages = messages
        self._batch: list[Message] = []  # may be collected in several turns
        self._asking = False
        self._closed = False

    def start(self) -> None:
        """Answer the messages as they arrive."""
        self._call.exchange.on_close(self._close)
        self._call.exchange.on_drain(self._proceed)
        self._messages.wake = self._proceed
        self._proceed()

    def _close(self) -> None:
        self._closed = True
        self._messages.close()

    def _proceed(self) -> None:
        exchange = self._call.exchange
        batch = self._batch
        if self._asking or self._closed or exchange.done:
            return
        try:
            while not exchange.full and len(batch) < KEEPALIVES_MAX and (m := self._messages.next()) is not None:
                batch.append(m)
        except V3Error as error:
            if not batch:
                self._close()
                exchange.refuse(error)
                return
        if batch and (len(batch) == KEEPALIVES_MAX or not self._messages.resting):
            self._batch = []
            self._ask(batch)
        elif not batch and self._messages.over:
            self._close()
            exchange.begin()
            exchange.end()
        exchange.hold(self._asking or exchange.full or self._messages.resting)

    def _ask(self, batch: list[Message]) -> None:
        store = self._call.backend.store()
        revision = store.revision  # a later one might be that of the lease's end
        leases = [m["ID"] if m["ID"] > 0 and not store.is_own_lease(m["ID"]) else 0 for m in batch]
        try:
            self._call.identify()  # a token may have ended while the stream was open
            self._call.need_token()
            for m in batch:
                self._call.need_own_lease(m["ID"])
            for lease in set(leases):
                self._call.need_renewal(lease)
        except V3Error as error:
            self._close()
            self._call.exchange.refuse(error)
            return
        self._asking = True

        def done(answer: dict[str, int]) -> None:
            self._asking = False
            self._call.exchange.begin()
            for m, lease in zip(batch, leases, strict=True):
                ttl = answer.get(str(lease), 0) // 1000
                self._call.send(revision, **lean(ID=m["ID"], TTL=ttl))
            self._proceed()

        self._call.ask(KeepAlive(leases), done)
