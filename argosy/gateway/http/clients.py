"""Limits connections: how many there may be, what each may buffer, and how long the server waits."""

from __future__ import annotations

import asyncio
import logging
import resource
from collections import Counter
from collections.abc import Callable
from itertools import islice
from typing import Any, Final, Protocol

from .backlog import Backlog
from .budget import Bytes, Deadlines, Shares
from .caller import Caller
from .frames import Code
from .gate import Gate
from .request import Request
from .stream import Stream

logger = logging.getLogger("argosy.http")

#: Connections one server accepts, and which part of this process's descriptors they may take: the others are for the
#: log, the transport and the units.
CONNECTIONS_MAX = 20_000
DESCRIPTORS_PART = 0.55
#: Connections and gRPC calls that the containers of one service may have open on a machine.
SERVICE_CALLS_MAX: Final = 500
#: Seconds in which the head of a request that has begun must be complete.
HEAD_S_MAX: Final = 10.0
#: Seconds in which so many further bytes of a body, or its end, must come.
BODY_S_MAX = 60.0
BODY_BYTES_LEAST = 16 * 1024
#: Seconds that a connection may be open without a request; clients in use close theirs after 90 s or less.
IDLE_S_MAX: Final = 300.0
#: Seconds between two checks whether a client has disconnected while reading is paused.
POLL_S: Final = 5.0
#: Seconds in which a client must read some of what is left when its connection is to be closed.
LEAVE_S_MAX: Final = 30.0
#: Connections that are examined to find one that can be closed for another of the same address.
CANDIDATES_MAX: Final = 100
#: Connections that are read in one turn of the loop, that are closed after their client's end, and that continue
#: their TLS handshake.
READS_PER_TURN = 512
ENDS_PER_TURN = 16
HANDSHAKES_PER_TURN = 4


class Client(Protocol):
    """One connection."""

    caller: Caller
    client: str  # see client_of

    def expire(self) -> None:
        """Close the connection because it is idle, or to make room for another."""

    def close(self) -> None:
        """Close the connection."""


class AwaitedClient(Client, Protocol):
    """A connection that must complete a request, or its TLS handshake, in time."""

    def late(self) -> None:
        """The time is over."""


class Buffered(Protocol):
    """A connection whose answers wait for the end of the turn."""

    def flush(self) -> None:
        """Send the answers of this turn of the loop."""


class Http1Client(AwaitedClient, Protocol):
    """A connection of HTTP/1.1."""

    def poll(self) -> None:
        """Reading has been paused for a while: find out whether the client has disconnected."""

    def leave(self) -> None:
        """The client had time to read the rest of its answer."""


class Clients:
    """All connections of a server, with their limits.

    Requests to ``streams`` whose body comes in chunks are handed over before their body is complete.
    """

    def __init__(self, dispatch: Callable[[Request], None], streams: frozenset[str] = frozenset()) -> None:
        self.dispatch = dispatch
        self.streams = streams
        self.connections: set[Client] = set()
        #: Connections of each address.
        self.clients = Shares()
        self._service_calls: Counter[str] = Counter()
        self._unflushed: list[Buffered] = []
        self.bytes = Bytes()
        self.backlog = Backlog()
        self.reads = Gate(READS_PER_TURN)
        self.ends = Gate(ENDS_PER_TURN)
        self.handshakes = Gate(HANDSHAKES_PER_TURN)
        #: What the server waits for: half a head, half a body (of HTTP/1.1 and of HTTP/2), the next request.
        self.heads: Deadlines[AwaitedClient] = Deadlines(HEAD_S_MAX)
        self.bodies: Deadlines[AwaitedClient] = Deadlines(BODY_S_MAX)
        self.unfinished: Deadlines[Stream] = Deadlines(BODY_S_MAX)
        self.idle: Deadlines[Client] = Deadlines(IDLE_S_MAX)
        #: Connections whose reading is paused, and closing ones whose client has not read everything.
        self.paused: Deadlines[Http1Client] = Deadlines(POLL_S)
        self.leaving: Deadlines[Http1Client] = Deadlines(LEAVE_S_MAX)
        self.files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        self.connections_max = min(CONNECTIONS_MAX, int(self.files_max * DESCRIPTORS_PART))
        #: Serves HTTP/2 streams; if None, HTTP/2 connections are refused.
        self.streams_of_http2: Callable[[Stream], None] | None = None

    def take(self, request: Request) -> None:
        """Dispatch a request; a defect in its handler fails only this request."""
        try:
            self.dispatch(request)
        except Exception:
            self._failed(request)

    def hand(self, request: Request, data: bytes, more: bool) -> None:
        """The same with a piece of an open body."""
        assert request.on_body is not None
        try:
            request.on_body(data, more)
        except Exception:
            self._failed(request)

    @staticmethod
    def _failed(request: Request) -> None:
        logger.exception("%s %s could not be answered", request.method, request.path[:200])
        if request.begun:
            request.end()
            return
        request.answer(
            500, b"the request could not be answered; the host's log says why\n", "text/plain; charset=utf-8"
        )

    def flush_soon(self, connection: Buffered, loop: asyncio.AbstractEventLoop) -> None:
        """Send all answers of a turn together: each write wakes a client, which may take the processor."""
        if not self._unflushed:
            loop.call_soon(self._flush)
        self._unflushed.append(connection)

    def _flush(self) -> None:
        connections = self._unflushed
        self._unflushed = []
        for connection in connections:
            try:
                connection.flush()
            except Exception:  # the others would wait for their answers forever
                logger.exception("an answer could not be sent")

    def end_late(self, now: float) -> None:
        """End what clients have left unfinished for too long."""
        for due in (self.heads, self.bodies):
            for awaited in due.late(now):
                awaited.late()
        for stream in self.unfinished.late(now):
            stream.cancel(Code.CANCEL)
        for idler in self.idle.late(now):
            idler.expire()
        for connection in self.paused.late(now):
            connection.poll()
        for connection in self.leaving.late(now):
            connection.leave()

    def admit(self, connection: Client) -> bool:
        """Serve another connection, unless its address has its share and keeps all of them busy."""
        if not self.begin_call(connection.caller):
            return False
        if not connection.caller.administrator and self.clients.has_share(connection.client, self.connections_max):
            is_full = len(self.connections) >= self.connections_max
            if not self._make_room(None if is_full else connection.client):
                self.end_call(connection.caller)
                return False
        self.connections.add(connection)
        self.clients.add(connection.client, 1)
        return True

    def left(self, connection: Client) -> None:
        """Forget a closed connection."""
        if connection in self.connections:
            self.connections.remove(connection)
            self.clients.add(connection.client, -1)
            self.end_call(connection.caller)

    def begin_call(self, caller: Caller) -> bool:
        """Count a connection or a gRPC call of a container. Return False if its service has too many."""
        if caller.placed is None:
            return True
        has_room = self._service_calls[caller.placed.service] < SERVICE_CALLS_MAX
        self._service_calls[caller.placed.service] += has_room
        return has_room

    def end_call(self, caller: Caller) -> None:
        """Stop counting what :meth:`begin_call` has admitted."""
        if caller.placed is not None:
            service = caller.placed.service
            self._service_calls[service] -= 1
            if not self._service_calls[service]:
                del self._service_calls[service]

    def _make_room(self, client: str | None) -> bool:
        """Close the connection that has been idle for longest, or one with half a request.

        ``client``: the address whose connections are candidates; None for all.
        """
        candidates: tuple[Deadlines[Any], ...] = (self.idle, self.heads, self.bodies)
        for due in candidates:
            for connection in islice(due, CANDIDATES_MAX):
                if client in (None, connection.client):
                    due.end(connection)
                    connection.expire()
                    return True
        return False
