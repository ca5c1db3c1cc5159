"""What the registries on loopback share: the one from which an engine pulls, and the one to which it pushes.

Every local user can connect to them, so they require a password that only the engine is given.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
import json
import secrets
from abc import ABC, abstractmethod
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus

#: Seconds that a client has to send the head of a request, and its maximum size.
REQUEST_S = 30.0
HEAD_BYTES_MAX = 16 * 1024
#: Connections that have not shown the password yet; a further one closes the oldest.
STRANGERS_MAX = 32
_TLS_HANDSHAKE = b"\x16"


@dataclass(frozen=True, slots=True)
class Request:
    """A request of the engine.  The names of its headers are in lower case."""

    method: str
    path: str
    query: str
    headers: dict[str, str]
    body: asyncio.StreamReader


class LoopbackRegistry(ABC):
    """Listens from :meth:`listen` until :meth:`close`, and answers one request on each connection."""

    def __init__(self) -> None:
        self._password = secrets.token_hex(32)
        self._server: asyncio.Server | None = None
        self._connections: set[asyncio.StreamWriter] = set()
        self._strangers: list[asyncio.StreamWriter] = []
        self.address = ""
        #: Whether a request has had the password, which proves that the engine reaches this process.
        self.is_reached = False

    @property
    def login(self) -> dict[str, str]:
        """The credentials for the engine."""
        return {"username": "argosy", "password": self._password, "serveraddress": self.address}

    async def listen(self) -> None:
        """Listen on a free port; raises ``OSError``."""
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0, limit=HEAD_BYTES_MAX)
        self.address = f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"

    def close(self) -> None:
        """Stop listening, and end all connections."""
        if self._server is not None:
            self._server.close()
        for writer in self._connections:
            writer.transport.abort()

    @abstractmethod
    async def _answer(self, request: Request, writer: asyncio.StreamWriter) -> None:
        """Answer a request that has the password."""

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections.add(writer)
        try:
            with suppress(OSError, EOFError, asyncio.LimitOverrunError):
                await self._admit(await self._head(reader, writer), reader, writer)
        finally:
            self._connections.discard(writer)
            writer.close()

    async def _head(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
        """The head of a request; empty for a TLS handshake."""
        self._strangers.append(writer)
        if len(self._strangers) > STRANGERS_MAX:
            self._strangers.pop(0).transport.abort()
        try:
            async with asyncio.timeout(REQUEST_S):
                first = await reader.readexactly(1)
                return b"" if first == _TLS_HANDSHAKE else first + await reader.readuntil(b"\r\n\r\n")
        finally:
            with suppress(ValueError):
                self._strangers.remove(writer)

    async def _admit(self, head: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        first, *lines = head.decode("ascii", "replace").split("\r\n")
        words = first.split()
        headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        if len(words) != 3:  # containerd tries TLS first, and falls back to HTTP only if it gets a status line
            writer.write(refusal(HTTPStatus.BAD_REQUEST, "UNSUPPORTED", "this endpoint speaks plain HTTP"))
        elif not self._is_engine(headers.get("authorization", "")):
            challenge = 'WWW-Authenticate: Basic realm="argosy"'
            writer.write(refusal(HTTPStatus.UNAUTHORIZED, "UNAUTHORIZED", "the password is missing", challenge))
        else:
            self.is_reached = True
            path, _, query = words[1].partition("?")
            await self._answer(Request(words[0], path, query, headers, reader), writer)

    def _is_engine(self, authorization: str) -> bool:
        scheme, _, given = authorization.partition(" ")
        expected = base64.b64encode(f"argosy:{self._password}".encode())
        return scheme.lower() == "basic" and hmac.compare_digest(given.strip().encode(), expected)


def response_head(status: HTTPStatus, length: int, kind: str, *more: str) -> bytes:
    """The head of a response whose body has this length and media type."""
    lines = (
        f"HTTP/1.1 {status.value} {status.phrase}",
        f"Content-Length: {length}",
        f"Content-Type: {kind}",
        "Docker-Distribution-Api-Version: registry/2.0",
        "Connection: close",
        *more,
    )
    return "".join(f"{line}\r\n" for line in (*lines, "")).encode()


def refusal(status: HTTPStatus, code: str, message: str, *more: str) -> bytes:
    """A whole response with an error code of the distribution specification."""
    body = json.dumps({"errors": [{"code": code, "message": message}]}).encode()
    return response_head(status, len(body), "application/json", *more) + body
