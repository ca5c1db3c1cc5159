"""A registry on loopback that serves one image for one pull (OCI distribution specification 1.1, "Pull").

Every local user can connect to it, so it requires a password that only the engine is given.  It stores nothing: each
blob is passed on as it arrives from a machine that has it, and the engine verifies it.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
import json
import re
import secrets
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from http import HTTPStatus

from fleet.images import manifest
from kernel.errors import Failed

REPOSITORY = "argosy/pushed"
#: Seconds that a client has to send a request, and the maximum size of its head.
REQUEST_S = 30.0
HEAD_BYTES_MAX = 16 * 1024
#: Connections that have not shown the password yet; a further one closes the oldest.
STRANGERS_MAX = 32
_PATH = re.compile(rf"/v2/{REPOSITORY}/(manifests|blobs)/(sha256:[0-9a-f]{{64}})")
_AUTHORIZATION = re.compile(rb"\r\nauthorization:[ \t]*basic +(\S+)", re.IGNORECASE)
_TLS_HANDSHAKE = b"\x16"

#: The parts of a blob with a given digest; raises ``Failed``.
ReadBlob = Callable[[str], AsyncGenerator[bytes, None]]


class Endpoint:
    """Listens from :meth:`open` until :meth:`close`."""

    def __init__(self, digest: str, read: ReadBlob) -> None:
        self._digest = digest
        self._read = read
        self._password = secrets.token_hex(32)
        self._manifest = b""
        self._blobs: dict[str, int] = {}
        self._server: asyncio.Server | None = None
        self._connections: set[asyncio.StreamWriter] = set()
        self._strangers: list[asyncio.StreamWriter] = []
        self.address = ""
        #: why a blob could not be served
        self.problem = ""

    @property
    def image(self) -> str:
        """What the engine pulls."""
        return f"{self.address}/{REPOSITORY}@{self._digest}"

    @property
    def login(self) -> dict[str, str]:
        """The credentials for the engine."""
        return {"username": "argosy", "password": self._password, "serveraddress": self.address}

    async def open(self) -> None:
        """Fetch the manifest, and listen on a free port; raises ``Failed`` and ``OSError``."""
        async with aclosing(self._read(self._digest)) as parts:
            data = await anext(parts)
        try:
            if manifest.digest_of(data) != self._digest:
                raise ValueError("its manifest is damaged")
            self._manifest, self._blobs = data, manifest.blobs_of(data)
        except ValueError as error:
            raise Failed(str(error)) from None
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0, limit=HEAD_BYTES_MAX)
        self.address = f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"

    def close(self) -> None:
        """Stop listening, and end all connections."""
        if self._server is not None:
            self._server.close()
        for writer in self._connections:
            writer.transport.abort()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one request."""
        self._connections.add(writer)
        try:
            with suppress(OSError, EOFError, asyncio.LimitOverrunError):
                await self._answer(await self._head(reader, writer), writer)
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

    async def _answer(self, head: bytes, writer: asyncio.StreamWriter) -> None:
        words = head.partition(b"\r\n")[0].decode("ascii", "replace").split()
        if len(words) != 3:  # containerd tries TLS first, and falls back to HTTP only if it gets a status line
            writer.write(_error(HTTPStatus.BAD_REQUEST, "UNSUPPORTED", "this endpoint speaks plain HTTP"))
            return
        method = words[0]
        path = words[1].partition("?")[0]
        match = _PATH.fullmatch(path)
        if not self._is_engine(head):
            challenge = 'WWW-Authenticate: Basic realm="argosy"'
            writer.write(_error(HTTPStatus.UNAUTHORIZED, "UNAUTHORIZED", "the password is missing", challenge))
        elif method not in ("GET", "HEAD"):
            writer.write(_error(HTTPStatus.METHOD_NOT_ALLOWED, "UNSUPPORTED", "this endpoint is read-only"))
        elif path == "/v2/":
            writer.write(_head(HTTPStatus.OK, 0, "application/json"))
        elif match is None or match[2] not in (self._blobs if match[1] == "blobs" else (self._digest,)):
            writer.write(_error(HTTPStatus.NOT_FOUND, "BLOB_UNKNOWN", "this is no part of the image"))
        else:
            await self._send(match[2], method == "GET", writer)

    def _is_engine(self, head: bytes) -> bool:
        given = _AUTHORIZATION.search(head)
        expected = base64.b64encode(f"argosy:{self._password}".encode())
        return given is not None and hmac.compare_digest(given[1], expected)

    async def _send(self, digest: str, with_body: bool, writer: asyncio.StreamWriter) -> None:
        is_manifest = digest == self._digest
        kind = manifest.MEDIA_TYPE if is_manifest else "application/octet-stream"
        head = _head(HTTPStatus.OK, self._blobs[digest], kind, f"Docker-Content-Digest: {digest}")
        if is_manifest or not with_body:
            writer.write(head + self._manifest if with_body else head)
            return
        try:
            async with aclosing(self._read(digest)) as parts:
                async for part in parts:
                    if writer.is_closing():
                        return
                    writer.write(head + part)
                    head = b""
                    await writer.drain()
        except Failed as error:
            self.problem = str(error)
            if head and not writer.is_closing():
                writer.write(_error(HTTPStatus.NOT_FOUND, "BLOB_UNKNOWN", self.problem))


def _head(status: HTTPStatus, length: int, kind: str, *more: str) -> bytes:
    lines = (
        f"HTTP/1.1 {status.value} {status.phrase}",
        f"Content-Length: {length}",
        f"Content-Type: {kind}",
        "Docker-Distribution-Api-Version: registry/2.0",
        "Connection: close",
        *more,
    )
    return "".join(f"{line}\r\n" for line in (*lines, "")).encode()


def _error(status: HTTPStatus, code: str, message: str, *more: str) -> bytes:
    body = json.dumps({"errors": [{"code": code, "message": message}]}).encode()
    return _head(status, len(body), "application/json", *more) + body
