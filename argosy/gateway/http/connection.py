"""HTTP/1.1 on one connection: httptools parses, requests are handed over in order.

A client that breaks a limit is told which one, and disconnected.
"""

from __future__ import annotations

import asyncio
import logging
import select
from collections import deque
from typing import Any, Final

import httptools

from .budget import GATEWAY_BYTES_MAX, SMALL_BYTES, Deadlines
from .caller import Caller, caller_of, client_of
from .clients import BODY_BYTES_LEAST, BODY_S_MAX, HEAD_S_MAX, LEAVE_S_MAX, Clients
from .frames import PREFACE
from .http2 import HEADERS_MAX, Http2
from .request import HttpError, Request

logger = logging.getLogger("argosy.http")

#: Largest request body, in bytes (etcd's limit for forms).
BODY_BYTES_MAX: Final = 10 * 1024 * 1024
#: Bytes of headers and URL of one request, and the overhead that each header adds to them (as in HTTP/2).
HEAD_BYTES_MAX: Final = 64 * 1024
HEADER_BYTES: Final = 32
#: Bytes of requests that are parsed before other connections have their turn.
READ_BYTES_PER_TURN: Final = 16 * 1024
#: The same for pipelined requests that are answered at once, such as local reads.
PIPELINED_BYTES_PER_TURN: Final = 2 * 1024
#: Requests that may wait on one connection.
PIPELINE_MAX: Final = 64
#: Bytes that may wait for a slow reader of a stream before the stream pauses, and before it is cut off.
STREAM_BYTES_FULL: Final = 1024 * 1024
STREAM_BYTES_MAX: Final = 64 * 1024 * 1024
TOO_SLOW: Final = f"stream_bytes_max: it has not read {STREAM_BYTES_MAX} bytes"
#: Bytes of an open body that may wait until the handler takes them.
UNREAD_BYTES_MAX: Final = 1024 * 1024
#: Seconds in which a client may read the answer to a request that it is still sending.
LINGER_S_MAX: Final = 2.0
#: The response to a connection beyond the limit.
_TOO_MANY_CONNECTIONS: Final = (
    b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\n"
    b"Content-Type: text/plain; charset=utf-8\r\n\r\n"
    b"connections_max: the server has reached its limit of connections\n"
)
#: Replaces the parser of a connection that has ended: a parser refers to its connection.
_NO_PARSER: Final = httptools.HttpRequestParser(None)


class Connection(asyncio.Protocol):
    """A connection of HTTP/1.1; its requests are answered in order."""

    def __init__(self, clients: Clients, caller: Caller = Caller()) -> None:
        """``caller`` is given for a unit that has connected inside its own container."""
        self._clients = clients
        self._loop = asyncio.get_running_loop()
        self._transport: Any = None
        self._parser = httptools.HttpRequestParser(self)
        self._request: Request | None = None
        self._url = b""
        self._head_bytes = self._headers = 0
        self._buffered_header = 0  # bytes of a header or a trailer that the parser keeps until its end
        self._has_head = False  # the request that is being read
        self._is_whole = True  # likewise
        self._body = bytearray()  # after its first piece, which is in the request
        self._body_bytes = 0
        self._waiting: deque[Request] = deque()
        self._active: Request | None = None
        self._refused = False
        self._first = b""  # what may become the preface of HTTP/2
        self._unread = b""  # received, and not parsed yet
        self._unsent = b""  # small answers that wait for the end of this turn of the loop
        self._is_reading = False
        self._begun = 0  # requests, in this turn
        self._is_paused = False
        self._will_read = False  # in another turn of the loop
        self._held = 0  # bytes of requests that wait for their end or for an answer
        self._counted = 0  # bytes that are counted in the server's budget
        self._due: Deadlines[Any] | None = None  # the time limit that is running
        self._due_since: tuple[Request | None, int] = (None, 0)
        self._left_bytes = 0  # to send before it is closed
        self._is_behind = False  # the client reads more slowly than it is answered
        self.caller = caller
        self.client = ""  # see client_of

    # asyncio
    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        placed = self.caller.placed
        if placed is None:
            self.caller = caller_of(transport)
        self.client = client_of(transport) if placed is None else placed.service
        transport.set_write_buffer_limits(SMALL_BYTES, SMALL_BYTES // 4)
        if not self._clients.admit(self):
            transport.write(_TOO_MANY_CONNECTIONS)
            transport.close()
            return
        self._settle()

    def data_received(self, data: bytes) -> None:
        if self._refused:
            return
        if self._request is None and self._clients.streams_of_http2 is not None:
            data = self._first + data
            self._first = b""
            if data.startswith(PREFACE[: len(data)]):
                if len(data) < len(PREFACE):
                    self._first = data
                    self._settle()
                else:
                    self._become_http2(data)
                return
        self._unread += data
        if self._will_read:
            return
        if self._clients.reads.admits():
            self._read()
        else:
            self._will_read = True
            self._clients.reads.wait(self._read)
            self._settle()

    def eof_received(self) -> bool:
        """True keeps the socket open until its turn: closing it costs more than a request."""
        self.flush()
        if self._clients.ends.admits():
            return False
        self._refused = True  # nothing more is read
        self._clients.ends.wait(self.close)
        return True

    def _read(self) -> None:
        """Parse some of the received bytes; pipelined requests wait for the answer before them."""
        self._will_read = False
        if self._transport.is_closing():
            return
        self._is_reading = True
        self._begun = 0
        left = READ_BYTES_PER_TURN
        while self._unread and self._begun <= 1 and not self._should_pause:
            is_in_body = self._has_head and not self._is_whole
            if left <= 0 and not is_in_body:  # a body is read to its end
                break
            size = READ_BYTES_PER_TURN if is_in_body or self._active is not None else PIPELINED_BYTES_PER_TURN
            data = self._unread[:size]
            self._unread = self._unread[size:]
            left -= size
            self._parse(data)
        self._is_reading = False
        self._settle()

    def _parse(self, data: bytes) -> None:
        before = (self._request, self._head_bytes, self._body_bytes)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade:
            self._refuse(400, "upgrades are not supported here")
            return
        except httptools.HttpParserError as error:
            limit = error.__context__  # what a callback of ours raised
            if isinstance(limit, HttpError):
                self._refuse(limit.status, str(limit))
            elif isinstance(error, httptools.HttpParserCallbackError):
                logger.error("a request could not be read", exc_info=limit)
                self._refuse(500, "the request could not be read; the host's log says why")
            else:
                self._refuse(400, f"not HTTP/1.1: {error}")
            return
        is_buffering = not self._is_whole and before == (self._request, self._head_bytes, self._body_bytes)
        self._buffered_header = self._buffered_header + len(data) if is_buffering else 0
        if self._buffered_header > HEAD_BYTES_MAX:
            self._refuse(431, f"head_bytes_max: {HEAD_BYTES_MAX} bytes of URL and headers")

    @property
    def _should_pause(self) -> bool:
        """Whether enough was read for now: the rest waits in the client's socket."""
        if self._refused:
            return False
        if self._active is None:  # stop reading from a client that does not read its answers
            return self.full
        is_ahead = self._request is not self._active and self._body_bytes > READ_BYTES_PER_TURN
        return self._active.held or bool(self._waiting) or is_ahead

    def _settle(self) -> None:
        """Resume or pause reading, restart the time limit, and count buffered bytes."""
        if self._is_reading or self._transport.is_closing():
            return
        should_pause = self._should_pause
        if self._unread and not (should_pause or self._will_read):
            self._will_read = True
            self._clients.backlog.add(self._read)
        pause = not self._refused and (should_pause or self._will_read)
        if pause != self._is_paused:
            self._is_paused = pause
            if pause:
                self._transport.pause_reading()
            else:
                self._transport.resume_reading()
        self._await_client()
        if not (self._held or self._buffered_header or self._unread or self._counted):
            return
        if self._clients.bytes.is_spent(self.client, self._count()):
            self._refuse(503, f"gateway_bytes_max: {GATEWAY_BYTES_MAX} bytes are buffered for clients")

    def _await_client(self) -> None:
        clients = self._clients
        request = self._request
        due: Deadlines[Any] | None
        if self._refused:
            due = None
        elif self._is_paused and self._active is not None:
            due = clients.paused
        elif self._first or not (self._is_whole or self._has_head):
            due = clients.heads
        elif not self._is_whole:
            due = None if request is not None and request.open else clients.bodies
        else:
            due = clients.idle if self._active is None else None
        since = (request, self._body_bytes // BODY_BYTES_LEAST)
        if due is self._due and since == self._due_since:
            return
        if self._due is not None and self._due is not due:
            self._due.end(self)
        if due is not None:
            due.begin(self, self._loop.time())
        self._due = due
        self._due_since = since

    def _count(self) -> int:
        """Report the bytes that are buffered for this client; returns those of its requests."""
        unsent = self._transport.get_write_buffer_size() if self._is_behind else 0
        asked = self._held + self._buffered_header + len(self._unread)
        if not self._refused:
            asked += self._active.open_bytes if self._active is not None else 0
            asked += self._request.open_bytes if self._request not in (None, self._active) else 0
        self._clients.bytes.add(self.client, asked + unsent - self._counted)
        self._counted = asked + unsent
        return asked

    @property
    def full(self) -> bool:
        """Whether the client is so far behind that a stream should wait for it."""
        return self._is_behind and self._transport.get_write_buffer_size() > STREAM_BYTES_FULL

    def late(self) -> None:
        """The client did not send its request in time."""
        self._due = None
        if self._has_head:
            self._refuse(
                408, f"body_s_max: {BODY_BYTES_LEAST} bytes of a body, or its end, must arrive in {BODY_S_MAX:g} s"
            )
        else:
            self._refuse(408, f"head_s_max: the head of a request must arrive in {HEAD_S_MAX:g} s")

    def poll(self) -> None:
        """Ask the kernel whether the client has disconnected: while reading is paused, the loop does not notice.

        The socket exists: a transport without TLS keeps it until :meth:`connection_lost`, which ends this time limit.
        """
        self._due = None
        poll = select.poll()
        poll.register(self._transport.get_extra_info("socket").fileno(), select.POLLRDHUP)
        if poll.poll(0):
            self._transport.abort()
        else:
            self._await_client()

    def leave(self) -> None:
        """The time to read the answer is over: extend it if the client has read some of it."""
        left = self._transport.get_write_buffer_size()
        if 0 < left < self._left_bytes:
            self._left_bytes = left
            self._clients.leaving.begin(self, self._loop.time())
        else:
            if left:
                self._clients.bytes.cut_off(self.client, f"leave_s_max: it has read nothing in {LEAVE_S_MAX:g} s")
            self._transport.abort()

    def expire(self) -> None:
        """Close the connection because it is idle, or to make room for another."""
        self.close()

    def _become_http2(self, data: bytes) -> None:
        clients = self._clients
        assert clients.streams_of_http2 is not None
        if self._due is not None:
            self._due.end(self)
        successor = Http2(self._transport, self.caller, clients.streams_of_http2, clients)
        clients.connections.remove(self)
        clients.connections.add(successor)
        self._transport.set_protocol(successor)
        self._parser = _NO_PARSER
        successor.data_received(data[len(PREFACE) :])

    def pause_writing(self) -> None:
        self._is_behind = True
        self._count()
        if self._clients.bytes.is_spent(self.client, self._transport.get_write_buffer_size()):
            self._clients.bytes.cut_off(self.client)
            self._loop.call_soon(self._transport.abort)

    def resume_writing(self) -> None:
        self._is_behind = False
        self._count()
        if self._active is not None and self._active.on_drain is not None:
            self._active.on_drain()
        self._next()
        self._settle()

    def connection_lost(self, exc: Exception | None) -> None:
        self._clients.left(self)
        self._clients.leaving.end(self)
        if self._due is not None:
            self._due.end(self)
        self._clients.bytes.add(self.client, -self._counted)
        self._counted = 0
        self._refused = True  # whatever was still to be parsed
        active = self._active
        self._active = None
        if active is not None:
            active.abandon()
        self._waiting.clear()
        # old cycles are never collected
        self._parser = _NO_PARSER
        self._request = None
        self._due_since = (None, 0)

    def _refuse(self, status: int, text: str) -> None:
        self._refused = True
        self._waiting.clear()
        self._unread = b""
        self._held = 0
        self._buffered_header = 0
        self._body = bytearray()
        if self._request is not None:
            self._request.release()
        active = self._active
        self._active = None
        if active is not None:
            active.abandon()
        if active is not None and active.begun:  # an error cannot be sent in the middle of another answer
            self._clients.bytes.cut_off(self.client, text)
            self.close()
            return
        request = Request(self)
        request.open = True  # the rest of the request is discarded
        self._active = request
        request.answer(status, text.encode() + b"\n", "text/plain; charset=utf-8")

    # httptools
    def on_message_begin(self) -> None:
        self._begun += 1
        self._request = Request(self)
        self._url = b""
        self._head_bytes = self._headers = 0
        self._has_head = self._is_whole = False
        self._body_bytes = 0

    def on_url(self, url: bytes) -> None:
        self._url += url
        self._count_head(len(url))

    def on_header(self, name: bytes, value: bytes) -> None:
        self._count_head(len(name) + len(value) + HEADER_BYTES)
        self._headers += 1
        if self._headers > HEADERS_MAX:
            raise HttpError(431, f"headers_max: {HEADERS_MAX} headers in a request")
        if self._has_head:  # trailers, which nobody here reads: they must not pass for headers
            return
        assert self._request is not None
        headers = self._request._headers
        name = name.lower()
        if name == b"host" and name in headers:
            raise HttpError(400, "a request has one Host header")
        headers[name] = headers[name] + b", " + value if name in headers else value

    def _count_head(self, size: int) -> None:
        self._head_bytes += size
        if not self._has_head:
            self._held += size
        if self._head_bytes > HEAD_BYTES_MAX:
            raise HttpError(431, f"head_bytes_max: {HEAD_BYTES_MAX} bytes of URL and headers")

    def on_headers_complete(self) -> None:
        request = self._request
        assert request is not None
        self._has_head = True
        request.head_bytes = self._head_bytes
        request.path, _, request.query = self._url.decode("latin-1").partition("?")
        request.method = self._parser.get_method().decode()
        request.keep_alive = self._parser.should_keep_alive()
        if b"transfer-encoding" in request._headers or b"expect" in request._headers:
            self._prepare_body(request)

    def _prepare_body(self, request: Request) -> None:
        encoding = request.header("transfer-encoding").lower()
        if encoding and self._parser.get_http_version() == "1.0":
            raise HttpError(400, "HTTP/1.0 has no Transfer-Encoding")
        if encoding not in ("", "chunked"):
            raise HttpError(501, f"Transfer-Encoding: chunked is accepted, not {encoding[:100]}")
        if request.header("expect").lower() == "100-continue" and self._active is None:
            self._send(b"HTTP/1.1 100 Continue\r\n\r\n")
        if request.path in self._clients.streams and request.method == "POST" and encoding:
            request.open = True
            request.unread = bytearray()
            self._queue(request)

    def on_body(self, body: bytes) -> None:
        request = self._request
        self._body_bytes += len(body)
        if request is not None and request.unread is not None:
            if request.done:
                return
            request.unread += body
            if len(request.unread) > UNREAD_BYTES_MAX:
                raise HttpError(413, f"unread_bytes_max: {UNREAD_BYTES_MAX} bytes of a body wait to be taken")
            self._hand(request)
            return
        if self._body_bytes > BODY_BYTES_MAX:
            raise HttpError(413, f"body_bytes_max: {BODY_BYTES_MAX} bytes in a request")
        self._held += len(body)
        if request is not None and not request.body:  # most bodies arrive in one piece
            request.body = body
        else:
            self._body += body

    def on_message_complete(self) -> None:
        request = self._request
        assert request is not None
        self._is_whole = True
        if request.unread is None:
            if self._body_bytes > len(request.body):
                request.body += bytes(self._body)
                self._body = bytearray()
            self._queue(request)
            return
        request.open = False
        if request in self._waiting:  # it was complete before its turn
            request.body = bytes(request.unread)
            request.unread = None
            self._held += len(request.body)
        else:
            self._hand(request)

    def _queue(self, request: Request) -> None:
        if self._refused:
            return
        if self._active is None:
            self._take(request)
        elif len(self._waiting) >= PIPELINE_MAX:
            raise HttpError(400, f"pipeline_max: {PIPELINE_MAX} requests wait on this connection")
        else:
            self._waiting.append(request)

    def _take(self, request: Request) -> None:
        self._active = request
        self._clients.take(request)
        self._hand(request)

    def _hand(self, request: Request) -> None:
        """Pass new parts of an open body, and its end, to the handler."""
        if request is not self._active or request.held or request.on_body is None or request.unread is None:
            return
        data = bytes(request.unread)
        more = request.open
        if data or not more:
            request.unread.clear()
            self._clients.hand(request, data, more)

    # requests
    @property
    def link(self) -> object:
        """The connection, which other requests may share."""
        return self

    def hold(self, request: Request, waits: bool) -> None:
        """Stop reading while an open body waits to be taken."""
        request.held = waits
        if self._transport.is_closing():
            return
        self._settle()
        if not waits:
            self._hand(request)

    def write(self, request: Request, data: bytes) -> bool:
        if request is not self._active or self._transport is None or self._transport.is_closing():
            return False
        unsent = self._transport.get_write_buffer_size()
        if unsent > STREAM_BYTES_MAX or self._clients.bytes.is_spent(self.client, unsent):
            self._clients.bytes.cut_off(self.client, TOO_SLOW if unsent > STREAM_BYTES_MAX else "")
            self._transport.abort()
            return False
        self._send(data)
        if self._is_behind:
            self._count()
        return True

    def finish(self, request: Request, data: bytes) -> None:
        if request is not self._active or self._transport.is_closing():
            return
        if len(self._unsent) + len(data) > SMALL_BYTES or self._is_behind:
            self._send(data)
        else:
            self._unsent += data
            self._clients.flush_soon(self, self._loop)
        self._active = None
        self._held -= min(self._held, request.head_bytes + len(request.body))
        request.release()
        request.forget_handler()
        request.hold(False)
        if request.open:
            self._linger()
        elif not request.keep_alive:
            self.close()
        else:
            self._next()
        self._settle()

    def _send(self, data: bytes) -> None:
        self.flush()
        self._transport.write(data)

    def flush(self) -> None:
        """Send the answers that wait for the end of the turn."""
        data = self._unsent
        self._unsent = b""
        if data and not self._transport.is_closing():
            self._transport.write(data)

    def _next(self) -> None:
        if self._active is None and self._waiting and not self.full:
            self._take(self._waiting.popleft())

    def _linger(self) -> None:
        """Discard the rest of an answered request; closing now could reset the connection and lose the answer."""
        self._refused = True
        self._waiting.clear()
        self._unread = b""
        self._held = 0
        self._buffered_header = 0
        self.flush()
        self._transport.write_eof()
        self._loop.call_later(LINGER_S_MAX, self.close)

    def close(self) -> None:
        """Close the connection once the client has read everything, or has stopped reading."""
        if self._transport is None or self._transport.is_closing():
            return
        self.flush()
        self._left_bytes = self._transport.get_write_buffer_size()
        self._transport.close()
        if self._left_bytes:
            self._clients.leaving.begin(self, self._loop.time())
