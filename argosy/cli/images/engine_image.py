"""Takes single layers from the user's engine, by letting it push the image to a registry on loopback.

The engine asks for layers by the digests of their compressed data, and only its manifest tells which layers these are.
Unless all are wanted, a first push declines what the engine asks about, and a second one gets what is still missing.

``docker save`` would write every layer, however small the change.
"""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Callable, Collection, Coroutine, Mapping
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import IO

import msgspec
from msgspec import Struct

from . import docker, programs
from .archive import DAMAGE, Config, Layered
from .engine_link import EngineLink, engine_link
from .receiver import REPOSITORY, Receiver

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
            return asyncio.run(_unless_stopped(self._receive(wanted, Receiver(self._folder, advance))))
        except (OSError, msgspec.DecodeError) as error:
            raise NotPushed(f"the engine cannot push {self._id}: {error}") from None

    async def _receive(self, wanted: Collection[str], receiver: Receiver) -> bytes:
        with closing(receiver):
            await receiver.listen()
            repository = f"{receiver.address}/{REPOSITORY}"
            async with AsyncExitStack() as on_failure, engine_link() as engine:
                # An engine in a virtual machine or elsewhere has another loopback, where a stranger may listen.
                async with asyncio.timeout(docker.LOOK_S):
                    await engine.request("POST", "/auth", body=json.dumps(receiver.login))
                if not receiver.is_reached:
                    raise NotPushed("the engine does not reach this computer's loopback")
                on_failure.callback(docker.remove_tags, [f"{repository}:latest"])
                await engine.request("POST", f"/images/{self._id}/tag?repo={repository}&tag=latest")
                config = await self._push_wanted(wanted, engine, receiver)
                await engine.request("DELETE", f"/images/{repository}:latest?noprune=1")
                on_failure.pop_all()
        return config

    async def _push_wanted(self, wanted: Collection[str], engine: EngineLink, receiver: Receiver) -> bytes:
        wants_all = set(wanted) >= set(self._layers)
        receiver.wants = lambda digest: wants_all or digest == self._id  # In the classic store, the configuration.
        config, blobs = await self._push(engine, receiver)
        if not receiver.blobs.keys() >= {config, *(blobs[layer] for layer in wanted)}:
            unwanted = {blob for layer, blob in blobs.items() if layer not in wanted}
            receiver.wants = lambda digest: digest not in unwanted
            config, blobs = await self._push(engine, receiver)
        self._files |= {layer: receiver.blobs[blob] for layer, blob in blobs.items() if blob in receiver.blobs}
        if config not in receiver.blobs or not self._files.keys() >= set(wanted):
            raise NotPushed(f"the engine has left out parts of {self._id}")
        return receiver.blobs[config].read_bytes()

    async def _push(self, engine: EngineLink, receiver: Receiver) -> tuple[str, dict[str, str]]:
        """Push once.  Return the digest of the configuration, and for each layer that of its compressed data.

        ``docker push`` would need the password in the user's configuration.
        """
        receiver.manifests.clear()
        login = base64.urlsafe_b64encode(json.dumps(receiver.login).encode()).decode()
        path = f"/images/{receiver.address}/{REPOSITORY}/push?tag=latest"
        pushing = asyncio.create_task(engine.request("POST", path, f"X-Registry-Auth: {login}"))
        failing = asyncio.create_task(receiver.has_failed.wait())
        try:
            await asyncio.wait((pushing, failing), return_when=asyncio.FIRST_COMPLETED)
        finally:
            pushing.cancel()
            failing.cancel()
            await asyncio.gather(pushing, failing, return_exceptions=True)
        if receiver.has_failed.is_set():
            raise NotPushed(f"a layer of {self._id} has not arrived")
        pushing.result()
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


async def _unless_stopped(work: Coroutine[None, None, bytes]) -> bytes:
    task = asyncio.create_task(work)
    while not task.done():
        programs.raise_if_stopped()  # The end of the loop cancels the task.
        await asyncio.wait([task], timeout=programs.LOOK_S)
    return task.result()
