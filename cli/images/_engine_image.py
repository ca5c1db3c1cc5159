"""Takes single layers from the user's engine, by letting it push the image to a registry on loopback.

The engine asks for layers by the digests of their compressed data, and only its manifest tells which layers these are.
A first push therefore declines all that the engine asks about.  If a wanted blob was among them, a second push gets it.
"""

from __future__ import annotations

import asyncio
import base64
import json
import subprocess
from collections.abc import Callable, Collection, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import IO

import msgspec
from msgspec import Struct

from . import docker
from ._receiver import REPOSITORY, Receiver
from .archive import DAMAGE, Config, Layered

_READ_BYTES = 64 * 1024
#: The media type of the layers of an attestation, whose manifest an index lists beside the image's.
_ATTESTATION = "application/vnd.in-toto+json"


class NotPushed(docker.ImageError):
    """The engine has not delivered the layers in this way; ``docker save`` may still work."""


class _Blob(Struct, rename="camel"):
    digest: str
    media_type: str = ""


class _Manifest(Struct):
    config: _Blob | None = None  # An index has none.
    layers: list[_Blob] | None = None


class EngineImage(Layered):
    """An image of which only the layers of unknown size are taken from the engine in advance."""

    def __init__(
        self,
        image_id: str,
        layers: list[str],
        known_sizes: Mapping[str, int],
        folder: Path,
        advance: Callable[[int], None],
    ) -> None:
        """``advance`` is told the bytes that leave the engine.  Raises :class:`NotPushed`."""
        self._id = image_id
        self._layers = layers
        self._folder = folder
        self._files: dict[str, Path] = {}
        config = self._take(set(layers) - known_sizes.keys(), advance)
        try:
            if msgspec.json.decode(config, type=Config).layers != layers:
                raise NotPushed(f"the engine has pushed another image than {image_id}")
            super().__init__(config, known_sizes)
        except (*DAMAGE, ValueError, msgspec.DecodeError) as error:
            raise NotPushed(f"{image_id} cannot be read: {error}") from None

    def _layer(self, digest: str) -> IO[bytes]:
        if digest not in self._files:  # The cluster knows the layer, but has lost its copies, and probably others.
            self._take(set(self._layers) - self._files.keys(), lambda size: None)
        return self._files[digest].open("rb")

    def _take(self, wanted: Collection[str], advance: Callable[[int], None]) -> bytes:
        """Store the wanted layers in the folder, and return the image's configuration."""
        try:
            return asyncio.run(self._receive(wanted, Receiver(self._folder, advance)))
        except (OSError, msgspec.DecodeError) as error:
            raise NotPushed(f"the engine cannot push {self._id}: {error}") from None

    async def _receive(self, wanted: Collection[str], receiver: Receiver) -> bytes:
        with closing(receiver):
            await receiver.listen()
            # An engine in a virtual machine or on another computer has another loopback, where a stranger may listen.
            async with asyncio.timeout(docker.LOOK_S):
                await _post("/auth", json.dumps(receiver.login))
            if not receiver.is_reached:
                raise NotPushed("the engine does not reach this computer's loopback")
            tag = f"{receiver.address}/{REPOSITORY}:latest"
            try:
                docker.add_tag(self._id, tag)
                return await self._push_wanted(wanted, receiver)
            finally:
                docker.remove_tag(tag)

    async def _push_wanted(self, wanted: Collection[str], receiver: Receiver) -> bytes:
        receiver.wants = lambda digest: digest == self._id  # In the classic store, this is the configuration.
        config, blobs = await self._push(receiver)
        if not receiver.blobs.keys() >= {config, *(blobs[layer] for layer in wanted)}:
            unwanted = {blob for layer, blob in blobs.items() if layer not in wanted}
            receiver.wants = lambda digest: digest not in unwanted
            config, blobs = await self._push(receiver)
        self._files |= {layer: receiver.blobs[blob] for layer, blob in blobs.items() if blob in receiver.blobs}
        if config not in receiver.blobs or not self._files.keys() >= set(wanted):
            raise NotPushed(f"the engine has left out parts of {self._id}")
        return receiver.blobs[config].read_bytes()

    async def _push(self, receiver: Receiver) -> tuple[str, dict[str, str]]:
        """Push once.  Return the digest of the configuration, and for each layer that of its compressed data."""
        receiver.manifests.clear()
        login = base64.urlsafe_b64encode(json.dumps(receiver.login).encode()).decode()
        path = f"/images/{receiver.address}/{REPOSITORY}/push?tag=latest"
        pushing = asyncio.create_task(_post(path, "", f"X-Registry-Auth: {login}"))
        failing = asyncio.create_task(receiver.has_failed.wait())
        try:
            await asyncio.wait((pushing, failing), return_when=asyncio.FIRST_COMPLETED)
        finally:
            pushing.cancel()
            failing.cancel()
            await asyncio.gather(pushing, failing, return_exceptions=True)
        manifests = [msgspec.json.decode(data, type=_Manifest) for data in receiver.manifests]
        images = [
            (one.config.digest, [layer.digest for layer in one.layers or ()])
            for one in manifests
            if one.config is not None and all(layer.media_type != _ATTESTATION for layer in one.layers or ())
        ]
        if len(images) != 1 or len(images[0][1]) != len(self._layers):
            raise NotPushed(f"the engine has not pushed {self._id} for exactly one platform")
        config, blobs = images[0]
        return config, dict(zip(self._layers, blobs, strict=True))


async def _post(path: str, body: str, *headers: str) -> None:
    """Send a request to the engine of the user's context, and wait until it has been carried out.

    ``docker push`` would need the password in the user's configuration.  The engine gives up when this process ends.
    """
    head = (f"POST {path} HTTP/1.0", "Host: docker", "Content-Type: application/json", f"Content-Length: {len(body)}")
    process = await asyncio.create_subprocess_exec(
        docker.program(),
        "system",
        "dial-stdio",
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        process.stdin.write("\r\n".join((*head, *headers, "", body)).encode())
        while await process.stdout.read(_READ_BYTES):
            pass
    except asyncio.CancelledError:
        with suppress(ProcessLookupError):
            process.kill()
        raise
    finally:
        process.stdin.close()
        await process.wait()
