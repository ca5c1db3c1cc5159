"""A request as handlers see it, and the means to answer it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from mypy_extensions import mypyc_attr

from .caller import Caller

REASONS: Final = {
    200: "OK",
    201: "Created",
    204: "No Content",
    301: "Moved Permanently",
    304: "Not Modified",
    400: "Bad Request",
    401: "Unauthorized",
    403: "Forbidden",
    404: "Not Found",
    405: "Method Not Allowed",
    409: "Conflict",
    412: "Precondition Failed",
    413: "Payload Too Large",
    415: "Unsupported Media Type",
    421: "Misdirected Request",
    423: "Locked",
    431: "Request Header Fields Too Large",
    500: "Internal Server Error",
    408: "Request Timeout",
    410: "Gone",
    429: "Too Many Requests",
    501: "Not Implemented",
    503: "Service Unavailable",
    504: "Gateway Timeout",
}
_STATUS_LINES: Final = {status: f"HTTP/1.1 {status} {text}\r\n".encode() for status, text in REASONS.items()}


@mypyc_attr(allow_interpreted_subclasses=True)
class HttpError(Exception):
    """A request that is refused, with this status."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class Connection(Protocol):
    """The client's connection, or the relay's substitute for it."""

    caller: Caller
    client: str  # see client_of

    @property
    def full(self) -> bool:
        """Whether the client is so far behind that a stream must wait."""

    @property
    def link(self) -> object:
        """What several requests of one client share."""

    def write(self, request: Request, data: bytes) -> bool:
        """Send a part of an answer; False if the client is gone."""

    def finish(self, request: Request, data: bytes) -> None:
        """Send the end of an answer."""

    def hold(self, request: Request, waits: bool) -> None:
        """Pause or resume reading the body."""


class Request:
    """One request, and the means to answer it once."""

    __slots__ = (
        "_answered",
        "_chunked",
        "_connection",
        "_headers",
        "body",
        "head_bytes",
        "held",
        "keep_alive",
        "method",
        "more_headers",
        "on_body",
        "on_close",
        "on_drain",
        "open",
        "path",
        "query",
        "taken",
        "unread",
    )

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._answered = False
        self._chunked = False
        self.method = ""
        self.path = ""
        self.query = ""
        self._headers: dict[bytes, bytes] = {}
        self.head_bytes = 0
        self.body = b""
        self.keep_alive = True
        #: Headers for whatever answer it gets.
        self.more_headers: dict[str, str] | None = None
        self.on_close: Callable[[], None] | None = None
        self.on_drain: Callable[[], None] | None = None
        #: Whether more of the body may come; then ``on_body(data, more)`` gets it, and ``body`` is empty.
        self.open = False
        self.on_body: Callable[[bytes, bool], None] | None = None
        self.unread: bytearray | None = None
        self.held = False
        #: The part of an open body that the handler has taken and still buffers.
        self.taken: bytes | bytearray = b""

    def header(self, name: str) -> str:
        """A header of the request by its lower-case name; empty when it was not sent."""
        value = self._headers.get(name.encode())
        return "" if value is None else value.decode("latin-1")

    @property
    def authorization(self) -> str:
        """The ``Authorization`` header; empty when it was not sent."""
        return self.header("authorization")

    def answer_with(self, status: int, head: bytes, body: bytes) -> None:
        """:meth:`answer` with header lines that are rendered already."""
        if self._answered:
            return
        self._answered = True
        if self.more_headers is not None:
            head += "".join([f"{name}: {value}\r\n" for name, value in self.more_headers.items()]).encode("latin-1")
        close = b"" if self.keep_alive and not self.open else b"Connection: close\r\n"
        sent = b"" if self.method == "HEAD" else body
        data = b"%b%b%bContent-Length: %d\r\n\r\n%b" % (_STATUS_LINES[status], head, close, len(body), sent)
        self._connection.finish(self, data)

    def answer(
        self,
        status: int,
        body: bytes = b"",
        content_type: str = "application/json",
        headers: dict[str, str] | None = None,
    ) -> None:
        """Send the whole answer; a second one is ignored."""
        if self._answered:
            return
        self._answered = True
        head = [f"HTTP/1.1 {status} {REASONS.get(status, 'Unknown')}"]
        if self.more_headers is not None:
            headers = {**(headers or {}), **self.more_headers}
        if headers:
            head += [f"{name}: {value}" for name, value in headers.items()]
        if content_type:
            head.append(f"Content-Type: {content_type}")
        head.append(f"Content-Length: {len(body)}")
        if not self.keep_alive or self.open:
            head.append("Connection: close")
        data = ("\r\n".join(head) + "\r\n\r\n").encode("latin-1", "replace")
        if self.method != "HEAD":
            data += body
        self._connection.finish(self, data)

    def begin(self, headers: dict[str, str], content_type: str = "application/json", status: int = 200) -> None:
        """Send the head of a stream; :meth:`chunk` and :meth:`end` follow."""
        if self._answered or self._chunked:
            return
        self._chunked = True
        if self.more_headers is not None:
            headers = {**headers, **self.more_headers}
        head = [f"HTTP/1.1 {status} {REASONS[status]}", *[f"{name}: {value}" for name, value in headers.items()]]
        head += [f"Content-Type: {content_type}", "Transfer-Encoding: chunked"]
        self._connection.write(self, ("\r\n".join(head) + "\r\n\r\n").encode("latin-1"))

    def chunk(self, data: bytes) -> bool:
        """Send one piece; False if the reader is gone or too slow (then it is cut off)."""
        if self._answered:
            return False
        return self._connection.write(self, b"%x\r\n%b\r\n" % (len(data), data))

    def take_over(
        self,
        method: str,
        path: str,
        query: str,
        headers: dict[bytes, bytes],
        body: bytes,
        is_open: bool,
        keep_alive: bool,
    ) -> None:
        """Fill in a request that an agent has received."""
        self.method = method
        self.path = path
        self.query = query
        self._headers = headers
        self.keep_alive = keep_alive
        self.open = is_open
        self.body, self.unread = (b"", bytearray(body)) if is_open else (body, None)

    def all_headers(self) -> dict[bytes, bytes]:
        """The headers, by their names in lower case."""
        return self._headers

    def pass_on(self, data: bytes, is_all: bool) -> None:
        """Send bytes of an answer that was rendered elsewhere, head and all."""
        if self._answered:
            return
        self._chunked = True
        if is_all:
            self._answered = True
            self._connection.finish(self, data)
        else:
            self._connection.write(self, data)

    def give_up(self) -> None:
        """The rest of the answer will not come: the connection is closed, so that the client sees it."""
        self.keep_alive = False
        self.pass_on(b"", True)

    def hold(self, waits: bool) -> None:
        """Pause or resume an open body."""
        waits = waits and not self._answered
        if self.unread is not None and waits != self.held:
            self._connection.hold(self, waits)

    @property
    def open_bytes(self) -> int:
        """Buffered bytes of an open body."""
        return 0 if self.unread is None else len(self.unread) + len(self.taken)

    def release(self) -> None:
        """Free the memory of an answered request, however long its connection stays open."""
        self.body = b""
        self.taken = b""
        self._headers = {}
        self.head_bytes = 0
        if self.unread is not None:
            self.unread.clear()

    def abandon(self) -> None:
        """The client is gone, or was refused: tell the handler."""
        closed = self.on_close
        self.forget_handler()
        if closed is not None:
            closed()

    def forget_handler(self) -> None:
        """Call it no more.  It refers to this request, and old cycles are never collected."""
        self.on_close = None
        self.on_drain = None
        self.on_body = None

    @property
    def caller(self) -> Caller:
        """The sender."""
        return self._connection.caller

    @property
    def client(self) -> str:
        """The client that limits apply to."""
        return self._connection.client

    @property
    def begun(self) -> bool:
        """Whether a stream has been started."""
        return self._chunked

    @property
    def full(self) -> bool:
        """Whether the reader of a stream is behind: ``on_drain`` is called when it is not any more."""
        return self._connection.full

    @property
    def link(self) -> object:
        """The connection, which other requests may share."""
        return self._connection.link

    def end(self) -> None:
        """End a stream."""
        if not self._answered:
            self._answered = True
            self._connection.finish(self, b"0\r\n\r\n")

    @property
    def done(self) -> bool:
        """Whether the answer is complete."""
        return self._answered
