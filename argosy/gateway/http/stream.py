"""One request over HTTP/2, and the means to answer it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from typing import Final, Protocol

from .budget import Bytes
from .caller import Caller
from .frames import Code
from .headers import FixedHeaders, Headers

#: Memory that is counted for each stream, and the bytes of a request that this includes.
STREAM_BYTES = 8 * 1024
SMALL_BYTES = 2 * 1024
#: Bytes that a client may send on one stream before they are taken.
STREAM_WINDOW: Final = 1024 * 1024
#: Bytes that wait for a slow client before streams pause, and before it is cut off.
WAITING_BYTES_FULL = 1024 * 1024
WAITING_BYTES_MAX = 64 * 1024 * 1024
#: Bytes of requests that are not complete yet, of all streams of a connection.
KEPT_BYTES_MAX = 64 * 1024 * 1024


def too_slow() -> str:
    """Why a client that does not read is cut off."""
    return f"waiting_bytes_max: it has not read {WAITING_BYTES_MAX} bytes"


class Handler(Protocol):
    """What answers one stream; every call comes on the loop's thread."""

    def received(self, data: bytes) -> None:
        """Bytes of the body; :meth:`Stream.taken` makes room for as many more."""

    def ended(self) -> None:
        """The body is complete."""

    def drained(self) -> None:
        """The client has read what was written."""

    def gone(self) -> None:
        """The client has gone.  This is the last call."""


class _NoHandler:
    """The handler of a stream that has none yet, or has ended."""

    def received(self, data: bytes) -> None:
        """Ignored."""

    def ended(self) -> None:
        """Ignored."""

    def drained(self) -> None:
        """Ignored."""

    def gone(self) -> None:
        """Ignored."""


NO_HANDLER: Final[Handler] = _NoHandler()


class Link(ABC):
    """What a stream needs of its connection."""

    def __init__(self, caller: Caller, client: str, held: Bytes) -> None:
        """``held``: the bytes of all clients of the server."""
        self.caller = caller
        self.client = client  # see client_of
        self.bytes = held
        self.kept = 0  # bytes, of all streams

    @abstractmethod
    def send_headers(self, stream: Stream, headers: Headers, end: bool) -> None:
        """Headers or trailers."""

    @abstractmethod
    def send_at_once(self, stream: Stream, headers: FixedHeaders, data: bytes, trailers: FixedHeaders) -> bool:
        """Send a whole answer if it is short and the client takes it now."""

    @abstractmethod
    def pump(self, stream: Stream) -> None:
        """Send what the windows and the socket have room for."""

    @abstractmethod
    def reset(self, stream: Stream, code: int) -> None:
        """End a stream without an answer, or without the rest of one."""

    @abstractmethod
    def acknowledge(self, stream: Stream, size: int) -> None:
        """Let the client send as much again."""


class Stream:
    """One request of a connection, and the means to answer it."""

    __slots__ = (
        "_connection",
        "_ending",
        "_out",
        "closed",
        "handler",
        "headers",
        "is_whole",
        "kept",
        "least",
        "number",
        "room",
        "stays_open",
        "unannounced",
        "waiting",
        "window",
    )

    def __init__(self, connection: Link, number: int, headers: dict[bytes, bytes], size: int, window: int) -> None:
        """``size``: of the headers; ``window``: bytes that the client takes."""
        self._connection = connection
        self._out: deque[memoryview] | None = None  # most answers are sent at once
        self._ending: Headers | None = None
        self.number = number
        self.headers = headers  # read only: requests share them
        self.handler: Handler = NO_HANDLER
        self.window = window
        self.room = STREAM_WINDOW  # bytes that the client may send
        self.unannounced = 0  # bytes that were taken since the last window update
        self.waiting = 0  # bytes that were written and not sent
        self.least = STREAM_BYTES + size  # memory that the stream occupies even when it buffers nothing
        self.kept = 0  # bytes of the request that the handler buffers
        self.is_whole = False  # the request
        self.closed = False
        self.stays_open = False  # whether the client may take its time with the rest of the request

    @property
    def caller(self) -> Caller:
        """The client of the connection."""
        return self._connection.caller

    @property
    def client(self) -> str:
        """The client that limits apply to."""
        return self._connection.client

    @property
    def link(self) -> object:
        """The connection, which other streams may share."""
        return self._connection

    @property
    def full(self) -> bool:
        """Whether the client is behind: ``drained`` is called when it is not any more."""
        return self.waiting > WAITING_BYTES_FULL

    def begin(self, headers: Headers, end: bool = False) -> None:
        """Send the head of the answer, or all of it."""
        if not self.closed:
            self._connection.send_headers(self, headers, end)

    def write(self, data: bytes) -> None:
        """Send bytes of the body at the client's pace; a client that is too slow is disconnected."""
        connection = self._connection
        is_slow = self.waiting > WAITING_BYTES_MAX
        if not self.closed and (is_slow or connection.bytes.is_spent(connection.client, self.waiting + len(data))):
            connection.bytes.cut_off(connection.client, too_slow() if is_slow else "")
            self.cancel(Code.ENHANCE_YOUR_CALM)
        if not self.closed:
            if self._out is None:
                self._out = deque()
            self._out.append(memoryview(data))
            self.waiting += len(data)
            connection.bytes.add(connection.client, len(data))
            connection.pump(self)

    def answer(self, headers: FixedHeaders, data: bytes, trailers: FixedHeaders) -> None:
        """Send a whole answer."""
        if not self.closed and not self._connection.send_at_once(self, headers, data, trailers):
            self.begin(headers.fields)
            self.write(data)
            self.end(trailers.fields)

    def end(self, trailers: Headers) -> None:
        """Send the trailers when all of the body is sent."""
        self._ending = trailers
        if not self.closed:
            self._connection.pump(self)

    def cancel(self, code: int) -> None:
        """Reset the stream."""
        if not self.closed:
            self._connection.reset(self, code)

    def taken(self, size: int) -> None:
        """Release so many received bytes."""
        self._connection.acknowledge(self, size)

    def keep(self, size: int) -> bool:
        """Count so many received bytes as buffered; False beyond the limit."""
        connection = self._connection
        if self.closed or (size <= SMALL_BYTES and not self.kept):
            return True
        connection.kept += size - self.kept
        connection.bytes.add(connection.client, size - self.kept)
        self.kept = size
        return connection.kept <= KEPT_BYTES_MAX and not connection.bytes.is_spent(connection.client, size)

    def next_piece(self, room: int) -> bytes | None:
        """The next bytes to send, no more than ``room``; None when there are none."""
        if not self._out:
            return None
        data = self._out.popleft()
        if len(data) > room:
            self._out.appendleft(data[room:])
            data = data[:room]
        self.waiting -= len(data)
        self._connection.bytes.add(self._connection.client, -len(data))
        return bytes(data)

    @property
    def trailers(self) -> Headers | None:
        """What follows the body; None while there is more of it."""
        return None if self._out else self._ending
