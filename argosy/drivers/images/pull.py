"""Pulls the image of a container, as Pull=, Retry= and RetryDelay= say, and adds up the progress of its layers.

A pull can be cancelled at any moment.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any

from argosy_core.rules.causes import Cause, cause_of_pull, explained
from argosy_core.rules.container.arguments import ImageSource
from argosy_core.rules.images import names
from argosy_core.rules.workloads import Pulling
from kernel.errors import Failed

from ..containers.engine.calls import EngineCalls
from ..containers.engine.client import EngineUnavailable, Refused, interrupt_stream
from .port import HostImages

#: The statuses of a layer that has arrived in full.
_ARRIVED = ("Verifying Checksum", "Download complete", "Extracting", "Pull complete")


class PullProgress:
    """The bytes of one attempt. One thread adds the engine's lines, and any thread may read the sums."""

    def __init__(self) -> None:
        self.received = 0
        #: The engine states a layer's size only when its download begins, so this grows.
        self.size = 0
        self._layers: dict[object, tuple[int, int]] = {}

    def add(self, line: Mapping[str, object]) -> None:
        """Count a decoded line of the engine's answer."""
        layer = line.get("id")
        detail = line.get("progressDetail")
        old_received, old_size = self._layers.get(layer, (0, 0))
        if line.get("status") == "Downloading" and isinstance(detail, dict):
            received = int(detail.get("current", 0))
            size = max(received, int(detail.get("total", 0)))
        elif line.get("status") in _ARRIVED:
            received = size = old_size
        else:
            return
        self._layers[layer] = received, size
        self.size += size - old_size
        self.received += received - old_received


#: The engine's status for an image that the registry does not have, or does not allow us to see.
NOT_THERE = 404
#: Messages of registries for such an image; some engines pass them on with status 500.
NOT_THERE_TEXTS = (
    "manifest unknown",
    "repository name not known to registry",
    "requested access to the resource is denied",
    "authentication required",
)


class Cancelled(Exception):
    """The start of the container was cancelled."""


class PullFailed(Refused):
    """The image could not be brought to this machine."""

    def __init__(self, text: str, status: int, cause: Cause) -> None:
        super().__init__(text, status)
        self.cause = cause


def shown(image: str) -> str:
    """The name of an image in a unit's state."""
    return names.shortened(image) if names.pushed_digest(image) else image


class ImagePull:
    """One pull."""

    def __init__(self, calls: EngineCalls, images: HostImages, unit: str, is_for_start: bool = False) -> None:
        self._is_for_start = is_for_start
        self._calls = calls
        self._images = images
        self._unit = unit
        self._cancelled = asyncio.Event()
        self._stream: Any = None
        self._progress = PullProgress()
        self._refusal = ""

    def progress(self, source: ImageSource) -> Pulling:
        """Return how far the pull is. The last refusal stands until another attempt receives data."""
        progress = self._progress
        return Pulling(shown(source.image), progress.received, progress.size, "" if progress.size else self._refusal)

    def cancel(self) -> None:
        """End the pull at once; :meth:`run` raises :class:`Cancelled`."""
        self._cancelled.set()
        self._interrupt()

    def _interrupt(self) -> None:
        if (stream := self._stream) is not None:
            interrupt_stream(stream)

    async def run(self, source: ImageSource, on_begin: Callable[[], None]) -> bool:
        """Make the image available; returns whether it was pulled, in which case ``on_begin`` is called first.

        Raises ``Refused`` with the engine's reason, and ``EngineUnavailable`` if the engine does not answer.
        """
        is_pulled = await self._provide(source, on_begin)
        if source.tag:
            await self._calls.stream(lambda: self._images.engine.tag(source.image, source.tag))
        return is_pulled

    async def _provide(self, source: ImageSource, on_begin: Callable[[], None]) -> bool:
        image = shown(source.image)
        if names.pushed_digest(source.image):  # it never changes, and no registry is involved
            source = replace(source, pull="missing")
        is_present = await self._is_present(source)
        if source.pull == "never" and not is_present:
            raise Refused(f"image {image} is not on this machine, and Pull=never forbids pulling it", NOT_THERE)
        if is_present and "@sha256:" in source.image and self._is_for_start:
            return False  # A pull could not change it, and the registry may be down.
        if source.pull == "never" or (source.pull == "missing" and is_present):
            return False
        on_begin()
        pause = source.retry_delay
        for left in range(source.retries, -1, -1):
            try:
                await self._pull(source, is_present)
                break
            except (Refused, EngineUnavailable) as error:
                self._raise_if_cancelled()
                if source.pull == "newer" and is_present:
                    break
                status = error.status if isinstance(error, Refused) else 0
                if not left or status == NOT_THERE or any(text in str(error) for text in NOT_THERE_TEXTS):
                    cause = cause_of_pull(source.image, str(error))
                    text = f"image {image} could not be pulled: {explained(str(error))}"
                    raise PullFailed(text, status, cause) from error
                self._progress = PullProgress()
                self._refusal = str(error)
            await self._unless_cancelled(asyncio.sleep(pause))
            pause *= 2
        return True

    async def _is_present(self, source: ImageSource) -> bool:
        return await self._calls.call(self._unit, lambda: self._calls.engine.has_image(names.local_name(source.image)))

    async def _pull(self, source: ImageSource, is_present: bool) -> None:
        def from_registry() -> None:
            self._pull_in_thread(source)
            self._images.engine.note(source.image, is_present)

        async with self._calls.pulls:
            self._raise_if_cancelled()
            try:
                free = await self._images.free_bytes()
                is_pushed = names.pushed_digest(source.image)
                pulling = self._from_cluster(source) if is_pushed else self._calls.stream(from_registry)
                await self._unless_cancelled(pulling, self._images.watch_space(free))
            except Failed as error:  # it is tried again: unused images are being removed
                self._interrupt()
                raise Refused(str(error), 0) from error

    async def _from_cluster(self, source: ImageSource) -> None:
        name = names.local_name(source.image)

        def from_endpoint() -> None:
            self._pull_in_thread(replace(source, image=endpoint.image, login=endpoint.login, platform=""))
            self._images.engine.rename(endpoint.image, name)
            self._images.engine.note(name, was_present=False)

        async with self._images.endpoint(names.pushed_digest(source.image)) as endpoint:
            if await self._is_present(source):  # another unit's pull has brought it
                return
            try:
                await endpoint.open()
                await self._calls.stream(from_endpoint)
            except (Failed, OSError, Refused) as error:  # with status 0 it is tried again: a holder may return
                raise Refused(names.shortened(endpoint.problem or str(error)), 0) from error

    def _pull_in_thread(self, source: ImageSource) -> None:
        def begun(stream: Any) -> None:
            self._stream = stream
            if self._cancelled.is_set():
                interrupt_stream(stream)

        try:
            self._calls.engine.pull(source.image, source.login, begun, source.platform, self._progress.add)
        finally:
            self._stream = None
            self._raise_if_cancelled()

    async def _unless_cancelled(self, *works: Awaitable[object]) -> None:
        """Wait for the first of some works.  A stop does not wait for an engine that is slow to cancel a pull."""
        tasks = [asyncio.ensure_future(work) for work in (*works, self._cancelled.wait())]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
        self._raise_if_cancelled()
        next(task for task in tasks if task in done).result()

    def _raise_if_cancelled(self) -> None:
        if self._cancelled.is_set():
            raise Cancelled
