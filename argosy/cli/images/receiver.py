"""A registry on loopback to which the user's engine pushes one image (OCI distribution specification 1.1, "Push").

Nothing can be read from it.  It claims to have the blobs that are not wanted, so the engine does not send those.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
import secrets
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path
from urllib.parse import parse_qs

from argosy.drivers.images.loopback import LoopbackRegistry, Request, refusal, response_head
from argosy_core.rules.images import manifest

from .http_body import body_of

REPOSITORY = "argosy/outgoing"
_PATH = re.compile(rf"/v2/{REPOSITORY}/(manifests|blobs/uploads|blobs)/([\w:.-]*)")


class Receiver(LoopbackRegistry):
    """Stores blobs as the engine sends them, which is usually compressed, in a folder that only the user can read."""

    def __init__(self, folder: Path, advance: Callable[[int], None]) -> None:
        super().__init__()
        self._folder = folder
        self._advance = advance
        self._uploads: dict[str, hashlib._Hash] = {}
        #: Decides by its digest whether the engine is asked for a blob.
        self.wants: Callable[[str], bool] = lambda digest: False
        #: The files of the complete blobs, by their digests.
        self.blobs: dict[str, Path] = {}
        self.manifests: list[bytes] = []
        #: Is set when an upload has broken off, as on a full disk.  The engine would repeat it for a minute.
        self.has_failed = asyncio.Event()

    async def _answer(self, request: Request, writer: asyncio.StreamWriter) -> None:
        try:
            writer.write(await self._response(request))
        except OSError, EOFError, ValueError:
            self.has_failed.set()

    async def _response(self, request: Request) -> bytes:
        if request.path == "/v2/":
            return _empty(HTTPStatus.OK)
        found = _PATH.fullmatch(request.path)
        kind, name = found.groups() if found else ("", "")
        match request.method, kind:
            case "HEAD", "blobs" if name in self.blobs or not self.wants(name):
                size = self.blobs[name].stat().st_size if name in self.blobs else 1  # Nobody relies on the size.
                return response_head(HTTPStatus.OK, size, "application/octet-stream", f"Docker-Content-Digest: {name}")
            case "POST", "blobs/uploads":
                upload = secrets.token_hex(16)
                self._uploads[upload] = hashlib.sha256()
                return _accepted(upload, 0)
            case "PATCH", "blobs/uploads" if name in self._uploads:
                return _accepted(name, await self._append(name, request))
            case "PUT", "blobs/uploads" if name in self._uploads:
                await self._append(name, request)
                return self._complete(name, parse_qs(request.query).get("digest", [""])[0])
            case "PUT", "manifests":
                self.manifests.append(b"".join([part async for part in body_of(request.headers, request.body)]))
                return _empty(HTTPStatus.CREATED, f"Docker-Content-Digest: {manifest.digest_of(self.manifests[-1])}")
            case "HEAD", _:
                return _empty(HTTPStatus.NOT_FOUND)
        return refusal(HTTPStatus.NOT_FOUND, "UNSUPPORTED", "this endpoint only receives an image")

    async def _append(self, upload: str, request: Request) -> int:
        """Add the body of a request to an upload, and return the size of that."""
        with (self._folder / upload).open("ab") as file:
            async for part in body_of(request.headers, request.body):
                self._uploads[upload].update(part)
                self._advance(file.write(part))
            return file.tell()

    def _complete(self, upload: str, digest: str) -> bytes:
        if digest != f"sha256:{self._uploads.pop(upload).hexdigest()}":
            return refusal(HTTPStatus.BAD_REQUEST, "DIGEST_INVALID", "the data has another digest")
        self.blobs[digest] = self._folder / upload
        location = f"Location: /v2/{REPOSITORY}/blobs/{digest}"
        return _empty(HTTPStatus.CREATED, location, f"Docker-Content-Digest: {digest}")


def _empty(status: HTTPStatus, *headers: str) -> bytes:
    return response_head(status, 0, "application/json", *headers)


def _accepted(upload: str, size: int) -> bytes:
    location = f"Location: /v2/{REPOSITORY}/blobs/uploads/{upload}"
    return _empty(HTTPStatus.ACCEPTED, location, f"Docker-Upload-UUID: {upload}", f"Range: 0-{max(size - 1, 0)}")
