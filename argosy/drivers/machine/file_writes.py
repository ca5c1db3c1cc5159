"""Tells the event loop when files are written to, with one instance of inotify(7) for all of them."""

from __future__ import annotations

import asyncio
import os
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from . import linux

#: A file was written to, deleted or renamed (IN_MODIFY, IN_DELETE_SELF and IN_MOVE_SELF).
_CHANGES = 0x2 | 0x400 | 0x800
#: An event of a file has no name, so it is only its watch, mask, cookie and a length of zero.
_EVENT = struct.Struct("iIII")
_EVENTS_PER_READ = 1024
#: The watch of the event that says that others were lost.
_OVERFLOW = -1


class FileWrites:
    """Keeps the instance open for as long as anybody listens."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._instance: int | None = None
        #: The watch of each listener. Listeners of the same file share one.
        self._listeners: dict[Callable[[], None], int] = {}

    @contextmanager
    def listening(self, path: str, wake: Callable[[], None]) -> Iterator[None]:
        """Call ``wake`` whenever a file may have changed. Raise ``OSError`` if it cannot be watched."""
        if self._instance is None:
            self._instance = linux.inotify_init()
            self._loop.add_reader(self._instance, self._read, self._instance)
        instance = self._instance
        try:
            self._listeners[wake] = linux.inotify_add_watch(instance, path, _CHANGES)
            yield
        finally:
            watch = self._listeners.pop(wake, None)
            if not self._listeners:
                self._close(instance)
            elif watch is not None and watch not in self._listeners.values():
                with suppress(OSError):  # The watch has ended with its file.
                    linux.inotify_rm_watch(instance, watch)

    def _close(self, instance: int) -> None:
        self._instance = None
        self._loop.remove_reader(instance)
        # The kernel takes some milliseconds to free the watches, which the loop must not wait for.
        threading.Thread(target=os.close, args=(instance,), name="inotify", daemon=True).start()

    def _read(self, instance: int) -> None:
        with suppress(BlockingIOError):
            changed = {watch for watch, *_ in _EVENT.iter_unpack(os.read(instance, _EVENTS_PER_READ * _EVENT.size))}
            for wake, watch in self._listeners.items():
                if watch in changed or _OVERFLOW in changed:
                    wake()
