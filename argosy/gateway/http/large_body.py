"""The body of an answer that is sent in pieces, at the client's pace."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from .request import Request


class Body(Protocol):
    """The client's end of a large answer, over either version of HTTP."""

    #: The address that limits apply to.
    client: str

    @property
    def path(self) -> str:
        """By which logs name the request."""

    @property
    def full(self) -> bool:
        """Whether the client is so far behind that the next piece should wait."""

    @property
    def done(self) -> bool:
        """Whether the request has ended."""

    def on_drain(self, action: Callable[[], None] | None) -> None:
        """Call ``action`` when the client has caught up."""

    def on_close(self, action: Callable[[], None] | None) -> None:
        """Call ``action`` if the client disconnects."""

    def write(self, data: bytes) -> None:
        """Send the next piece, which is not empty; the first one follows the head of a successful answer."""

    def end(self) -> None:
        """The answer is complete."""

    def abort(self) -> None:
        """The rest will not come; the client sees that."""


class HttpBody:
    """A body of HTTP/1.1, in chunks; one that the end of the connection delimits has none, as HTTP/1.0 requires."""

    def __init__(self, request: Request, head: Callable[[], bytes]) -> None:
        """``head`` renders the header lines, when the first piece is sent."""
        self._request = request
        self._head = head
        self.client = request.client

    @property
    def path(self) -> str:
        return self._request.path

    @property
    def full(self) -> bool:
        return self._request.full

    @property
    def done(self) -> bool:
        return self._request.done

    def on_drain(self, action: Callable[[], None] | None) -> None:
        self._request.on_drain = action

    def on_close(self, action: Callable[[], None] | None) -> None:
        self._request.on_close = action

    def write(self, data: bytes) -> None:
        request = self._request
        if not request.begun:
            framing = b"Transfer-Encoding: chunked" if request.keep_alive else b"Connection: close"
            request.pass_on(b"HTTP/1.1 200 OK\r\n%b%b\r\n\r\n" % (self._head(), framing), request.method == "HEAD")
        if request.keep_alive:
            request.chunk(data)
        else:
            request.pass_on(data, False)

    def end(self) -> None:
        self._request.pass_on(b"0\r\n\r\n" if self._request.keep_alive else b"", True)

    def abort(self) -> None:
        self._request.give_up()
