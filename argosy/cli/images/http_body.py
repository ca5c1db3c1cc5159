"""Reads the body of an HTTP/1.1 message from an engine."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping

_READ_BYTES = 1024 * 1024


async def body_of(headers: Mapping[str, str], reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    """Yield the parts of a body; raises ``EOFError`` or ``ValueError``.  The names of the headers are in lower case."""
    if headers.get("transfer-encoding") != "chunked":
        async for part in _exactly(reader, int(headers.get("content-length", 0))):
            yield part
        return
    while size := int(await reader.readline(), 16):
        async for part in _exactly(reader, size):
            yield part
        await reader.readline()
    await reader.readline()


async def _exactly(reader: asyncio.StreamReader, size: int) -> AsyncIterator[bytes]:
    for offset in range(0, size, _READ_BYTES):
        yield await reader.readexactly(min(_READ_BYTES, size - offset))
