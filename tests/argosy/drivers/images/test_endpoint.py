"""The endpoint from which an engine pulls, on a port of its own."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncGenerator

from argosy.drivers.images.endpoint import Endpoint
from argosy_core.rules.images import manifest
from kernel.errors import Failed

LAYER, CONFIG, LOST, FOREIGN = b"layer", b"{}", b"lost", b"of another image"
MANIFEST = manifest.make(
    (manifest.digest_of(CONFIG), 2), [(manifest.digest_of(one), len(one)) for one in (LAYER, LOST)]
)


async def read(digest: str) -> AsyncGenerator[bytes]:
    for data in (MANIFEST, LAYER, CONFIG, FOREIGN):
        if manifest.digest_of(data) == digest:
            yield data
            return
    raise Failed("no machine has it")


async def send(endpoint: Endpoint, request: bytes) -> tuple[int, bytes]:
    reader, writer = await asyncio.open_connection(*endpoint.address.split(":"))
    writer.write(request)
    answer = await reader.read()
    writer.close()
    return int(answer.split()[1]), answer.partition(b"\r\n\r\n")[2]


async def ask(endpoint: Endpoint, method: str, kind: str, data: bytes, password: str) -> tuple[int, bytes]:
    login = base64.b64encode(f"argosy:{password}".encode()).decode()
    path = f"/v2/argosy/pushed/{kind}/{manifest.digest_of(data)}"
    return await send(endpoint, f"{method} {path} HTTP/1.1\r\nAuthorization: Basic {login}\r\n\r\n".encode())


def test_it_serves_one_image_to_the_engine_alone() -> None:
    async def run() -> None:
        endpoint = Endpoint(manifest.digest_of(MANIFEST), read)
        await endpoint.open()
        password = endpoint.login["password"]
        try:
            assert await ask(endpoint, "GET", "manifests", MANIFEST, password) == (200, MANIFEST)
            assert await ask(endpoint, "GET", "blobs", LAYER, password) == (200, LAYER)
            assert await ask(endpoint, "HEAD", "blobs", LAYER, password) == (200, b"")
            assert (await ask(endpoint, "GET", "blobs", LAYER, "wrong"))[0] == 401
            assert (await send(endpoint, b"GET /v2/ HTTP/1.1\r\n\r\n"))[0] == 401
            assert (await ask(endpoint, "GET", "blobs", FOREIGN, password))[0] == 404
            assert (await ask(endpoint, "DELETE", "blobs", LAYER, password))[0] == 405
            assert (await send(endpoint, b"\x16\x03\x01"))[0] == 400, "containerd tries TLS first"
            assert (await ask(endpoint, "GET", "blobs", LOST, password))[0] == 404
            assert endpoint.problem == "no machine has it"
        finally:
            endpoint.close()

    asyncio.run(run())
