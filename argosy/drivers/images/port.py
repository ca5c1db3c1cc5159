"""The images of one machine: see :class:`argosy_core.rules.images.port.Images`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from weakref import WeakValueDictionary

from argosy_core.rules.images.port import Done, Download, Images
from argosy_core.rules.wording import format_size
from kernel.errors import Failed

from ..containers.engine.client import Engine
from ..machine.threads import report
from .endpoint import Endpoint
from .layers import LayerFiles
from .pulled import PulledImages
from .space import PULL_FREE_BYTES_MIN

#: Threads for the disk, the engine and compression; they start when they are needed.
THREADS = 6
#: Seconds to wait for the next part of a blob: the actor that delivers it may have been restarted.
PART_S = 100.0
#: Seconds between looks at the free space during a pull, and between the cleanings that they cause.
SPACE_S = 0.2
CLEAN_S = 2.0


class _Download:
    """Carries the parts of a blob from an actor to the event loop, one at a time."""

    def __init__(self, digest: str, loop: asyncio.AbstractEventLoop) -> None:
        self.digest = digest
        self._loop = loop
        self._parts: asyncio.Queue[tuple[bytes, bool] | Failed] = asyncio.Queue()
        self._sent: Done[None] | None = None
        self._is_over = False

    def send(self, data: bytes, is_last: bool, done: Done[None]) -> None:
        def put() -> None:
            self._sent = done
            self._parts.put_nowait((data, is_last))
            if self._is_over:
                self._acknowledge()

        self._loop.call_soon_threadsafe(put)

    def fail(self, reason: str) -> None:
        self._loop.call_soon_threadsafe(self._parts.put_nowait, Failed(reason))

    def _acknowledge(self) -> None:
        sent = self._sent
        self._sent = None
        if sent is not None:
            sent(None, Failed("the engine has ended the download") if self._is_over else None)

    async def parts(self) -> AsyncGenerator[bytes]:
        is_last = False
        try:
            while not is_last:
                part: tuple[bytes, bool] | Failed = Failed(f"no data has arrived for {PART_S:g} s")
                with suppress(TimeoutError):
                    part = await asyncio.wait_for(self._parts.get(), PART_S)
                if isinstance(part, Failed):
                    raise part
                data, is_last = part
                self._acknowledge()  # the next part travels while the engine takes this one
                yield data
        finally:
            self._is_over = True
            self._acknowledge()


class HostImages(Images):
    """Keeps its files in ``folder``, which is created when it is first needed."""

    def __init__(
        self, engine: Engine, loop: asyncio.AbstractEventLoop, folder: Path, labels: Mapping[str, str] | None = None
    ) -> None:
        self._loop = loop
        self._folder = folder
        self._layers = LayerFiles(folder)
        self._pulled = PulledImages(engine, folder / "pulled.json", labels)
        self._threads = ThreadPoolExecutor(THREADS, "argosy-images")
        self._deliver: Callable[[Download], None] = lambda download: download.fail("this host is still starting")
        self._clean: Callable[[], None] = lambda: None
        self._clean_at = 0.0
        self._pulls: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    @property
    def layers(self) -> LayerFiles:
        return self._layers

    @property
    def engine(self) -> PulledImages:
        return self._pulled

    @property
    def is_used(self) -> bool:
        return self._folder.exists()

    def call[T](self, work: Callable[[], T], done: Done[T]) -> None:
        self._threads.submit(report, work, done)

    def serve(self, deliver: Callable[[Download], None]) -> None:
        self._deliver = deliver

    def on_shortage(self, clean: Callable[[], None]) -> None:
        self._clean = clean

    async def free_bytes(self) -> int:
        """The free space on the engine's disk, or 0 if it is not known.  If it is short, unused images are removed."""
        try:
            space = await self._loop.run_in_executor(self._threads, self._pulled.space)
        except Failed:  # the pull reports what is wrong with the engine
            return 0
        if space is not None and (space.shortage > 0 or space.lacks_inodes) and self._loop.time() >= self._clean_at:
            self._clean_at = self._loop.time() + CLEAN_S
            self._clean()
        return space.free if space is not None else 0

    async def watch_space(self, free: int) -> None:
        """Raise ``Failed`` once a pull has taken too much of the bytes that were free before it."""
        least = min(PULL_FREE_BYTES_MIN, free // 2)
        while free >= least:
            await asyncio.sleep(SPACE_S)
            free = await self.free_bytes()
        raise Failed(
            f"it would leave less than {format_size(least)} free on the engine's disk; try 'argosy image prune'"
        )

    @asynccontextmanager
    async def endpoint(self, digest: str) -> AsyncIterator[Endpoint]:
        """An endpoint for a pushed image, which is still to be opened.  Pulls of one image wait for each other."""
        lock = self._pulls.setdefault(digest, asyncio.Lock())
        async with lock:
            endpoint = Endpoint(digest, self._read)
            try:
                yield endpoint
            finally:
                endpoint.close()

    def _read(self, digest: str) -> AsyncGenerator[bytes]:
        download = _Download(digest, self._loop)
        self._deliver(download)
        return download.parts()

    def close(self) -> None:
        """Drop the work that has not begun."""
        self._threads.shutdown(wait=False, cancel_futures=True)
