"""Sends several requests to the engine of the user's context, through one run of ``docker system dial-stdio``."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from . import docker
from .http_body import body_of


class EngineLink:
    """A connection that takes one request at a time, and none after one that has failed or was canceled."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def request(self, method: str, path: str, *headers: str, body: str = "") -> None:
        """Wait until the engine has carried out a request; raises ``ConnectionError`` if it refuses, or is gone."""
        own_headers = ("Host: docker", "Content-Type: application/json", f"Content-Length: {len(body)}")
        self._writer.write("\r\n".join((f"{method} {path} HTTP/1.1", *own_headers, *headers, "", body)).encode())
        try:
            head = await self._reader.readuntil(b"\r\n\r\n")
            status, *lines = head.decode("ascii", "replace").lower().split("\r\n")
            fields = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
            async for _ in body_of(fields, self._reader):
                pass
        except (EOFError, ValueError, asyncio.LimitOverrunError) as error:
            raise ConnectionError(f"{method} {path} has no whole answer: {error}") from None
        if not status.partition(" ")[2].startswith("2"):
            raise ConnectionError(f"{method} {path} is answered with {status}")


@asynccontextmanager
async def engine_link() -> AsyncIterator[EngineLink]:
    """Connect to the engine.  It gives up a request that is under way when the block ends."""
    pipe = subprocess.PIPE
    command = (docker.program(), "system", "dial-stdio")
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL)
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        yield EngineLink(process.stdout, process.stdin)
    finally:
        process.stdin.close()
        with suppress(ProcessLookupError):
            process.kill()
        await process.communicate()
