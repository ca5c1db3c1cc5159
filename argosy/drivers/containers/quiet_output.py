"""Follows the output of a container that prints little, without a stream while it is silent.

A stream costs a thread here, and a third of a MiB in the engine. So the kernel is asked instead to tell when the
engine's log file grows, or the process exits. Each new stream makes the engine search its log from the beginning, so a
container with a long log keeps its stream.
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from functools import partial

from ..machine import linux
from ..machine.processes import has_ended
from .engine.calls import EngineCalls
from .engine.client import EngineUnavailable, Refused
from .engine.log import Tail
from .record import RunningContainer

#: Seconds without output after which a stream is closed.
QUIET_S = 10.0
#: Seconds that a stream has to end by itself after the process has exited.
_STREAM_END_S = 0.5
#: The size of the engine's log, in bytes, beyond which a stream stays open.
SHORT_LOG_BYTES_MAX = 64 * 1024


class QuietOutput:
    """``path`` is the file in which the engine keeps the output of ``container``, whose process must be visible."""

    def __init__(self, calls: EngineCalls, container: RunningContainer, tail: Tail, path: str) -> None:
        self._calls = calls
        self._container = container
        self._tail = tail
        self._path = path
        #: While there is no stream: what is set at the next output, or when the process exits.
        self.activity: asyncio.Event | None = None
        self._exited: asyncio.Future[None] = calls.loop.create_future()

    async def follow(self) -> bool:
        """Copy the output until the container ends or a stream breaks, like ``Tail.read(follow=True)``."""
        try:
            process = linux.pidfd_open(self._container.pid)
        except ProcessLookupError:
            return await self._await_exit()
        except OSError:  # This host cannot watch the process.
            return await self._read(follow=True)
        self._calls.loop.add_reader(process, self._on_exit, process)
        try:
            return await self._copy()
        finally:
            self._calls.loop.remove_reader(process)
            os.close(process)

    def _on_exit(self, process: int) -> None:
        self._calls.loop.remove_reader(process)
        self._exited.set_result(None)
        if self.activity is not None:
            self.activity.set()

    async def _copy(self) -> bool:
        copied_bytes = 0
        while True:
            try:
                await self._await_activity(copied_bytes)
            except OSError:  # This host cannot watch the file.
                return await self._read(follow=True)
            size = await self._size_between_reads()
            if has_ended(self._container.pid, self._container.start):
                return await self._await_exit()
            stream = self._read(follow=True)
            size = await self._await_silence(stream, size)
            if size is None:
                return await stream
            self._tail.stop()
            await stream
            if not await self._read(follow=False):  # Only a read that ends proves that the engine has sent everything.
                return False
            copied_bytes = size

    def _read(self, follow: bool) -> asyncio.Future[bool]:
        return self._calls.stream(partial(self._tail.read, follow))

    async def _await_activity(self, copied_bytes: int) -> None:
        """Wait until the log has another size, or the process has exited."""
        woken = asyncio.Event()
        with self._calls.file_writes.listening(self._path, woken.set):
            is_copied = await self._size_between_reads() == copied_bytes
            if is_copied and not has_ended(self._container.pid, self._container.start):
                self.activity = woken
                await woken.wait()
                self.activity = None

    async def _await_silence(self, stream: asyncio.Future[bool], size: int | None) -> int | None:
        """Return the size of the log once it has stopped growing, or None if the stream must be read to its end.

        A stream that began too late for the exit may never end, or may follow the container's next process.
        """
        while size is not None:
            await asyncio.wait((stream, self._exited), timeout=QUIET_S, return_when=asyncio.FIRST_COMPLETED)
            if self._exited.done():
                await asyncio.wait({stream}, timeout=_STREAM_END_S)
            before = size
            size = None if stream.done() else await self._short_size()
            if size == before or self._exited.done():
                break
        return size

    async def _size_between_reads(self) -> int | None:
        """Return the size of a short log. If somebody has emptied it, the next read must not expect the old lines."""
        size = await self._short_size()
        if size == 0:
            self._tail.start_over()
        return size

    def _short_size(self) -> asyncio.Future[int | None]:
        """Look on a thread, because the engine's disk may hang."""
        return self._calls.stream(partial(_size_if_short, self._path))

    async def _await_exit(self) -> bool:
        """Wait until the engine has noticed the exit. A stream that begins just then might never end."""
        with suppress(EngineUnavailable, Refused):
            await self._calls.stream(partial(self._calls.engine.await_exit, self._container.id, self._container.pid))
        return True


def _size_if_short(path: str) -> int | None:
    """Return the size of a log, or None if it is long, has been rotated, or is out of reach."""
    try:
        size = os.stat(path).st_size
    except OSError:
        return None
    is_rotated = os.path.exists(f"{path}.1") or os.path.exists(f"{path}.1.gz")
    return size if size <= SHORT_LOG_BYTES_MAX and not is_rotated else None
