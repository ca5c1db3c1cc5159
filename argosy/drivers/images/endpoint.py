"""A registry on loopback that serves one image for one pull (OCI distribution specification 1.1, "Pull").

It stores nothing: each blob is passed on as it arrives from a machine that has it, and the engine verifies it.

The engine pulls, because only it knows which layers it lacks; ``docker load`` may need all of them. The port is random,
because another user could take a fixed one first.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from http import HTTPStatus

from argosy_core.rules.images import manifest
from kernel.errors import Failed

from .loopback import LoopbackRegistry, Request, refusal, response_head

REPOSITORY = "argosy/pushed"
_PATH = re.compile(rf"/v2/{REPOSITORY}/(manifests|blobs)/(sha256:[0-9a-f]{{64}})")

#: The parts of a blob with a given digest; raises ``Failed``.
ReadBlob = Callable[[str], AsyncGenerator[bytes]]


class Endpoint(LoopbackRegistry):
    """Listens from :meth:`open` until :meth:`close`."""

    def __init__(self, digest: str, read: ReadBlob) -> None:
        super().__init__()
        self._digest = digest
        self._read = read
        self._manifest = b""
        self._blobs: dict[str, int] = {}
        #: why a blob could not be served
        self.problem = ""

    @property
    def image(self) -> str:
        """What the engine pulls."""
        return f"{self.address}/{REPOSITORY}@{self._digest}"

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
        await self.listen()

    async def _answer(self, request: Request, writer: asyncio.StreamWriter) -> None:
        match = _PATH.fullmatch(request.path)
        if request.method not in ("GET", "HEAD"):
            writer.write(refusal(HTTPStatus.METHOD_NOT_ALLOWED, "UNSUPPORTED", "this endpoint is read-only"))
        elif request.path == "/v2/":
            writer.write(response_head(HTTPStatus.OK, 0, "application/json"))
        elif match is None or match[2] not in (self._blobs if match[1] == "blobs" else (self._digest,)):
            writer.write(refusal(HTTPStatus.NOT_FOUND, "BLOB_UNKNOWN", "this is no part of the image"))
        else:
            await self._send(match[2], request.method == "GET", writer)

    async def _send(self, digest: str, with_body: bool, writer: asyncio.StreamWriter) -> None:
        is_manifest = digest == self._digest
        kind = manifest.MEDIA_TYPE if is_manifest else "application/octet-stream"
        head = response_head(HTTPStatus.OK, self._blobs[digest], kind, f"Docker-Content-Digest: {digest}")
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
                writer.write(refusal(HTTPStatus.NOT_FOUND, "BLOB_UNKNOWN", self.problem))
