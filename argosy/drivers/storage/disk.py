"""The files of one directory, written by one thread, in order.

``fdatasync`` may block for any time, so it never runs on the event loop, and heartbeats do not wait for it.  After a
failed operation nothing more is written, because the state after a failed sync is unknown.  A full disk is not such a
failure: space is allocated before any write to it is acknowledged, so the operation is retried until there is space,
and all later ones wait.  An optional batch (a piece of a snapshot) is refused instead, well before the disk is full,
and its file is removed as soon as another operation waits for space.
"""

from __future__ import annotations

import asyncio
import errno
import os
import queue
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from argosy_core.rules.problem_codes import ProblemCode
from kernel.ports.protocols import Disk, DiskError, Operations
from kernel.util.atomic_file import sync_directory

Done = Callable[[DiskError | None], None]
#: Seconds between two attempts to write to a full disk.
FULL_RETRY_S = 0.25
#: Bytes of a disk that are reserved for the log: two segments, and some more.
RESERVE_BYTES = 40 * 1024 * 1024
_FULL = (errno.ENOSPC, errno.EDQUOT)
#: Operations that can be repeated after the disk was full.
_REPEATABLE = ("create", "write", "rename")


class RealDisk(Disk):
    """Executes batches of operations on the files of ``folder``, in a thread of its own."""

    def __init__(self, loop: asyncio.AbstractEventLoop, folder: Path) -> None:
        self._loop = loop
        self._folder = folder
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._queue: queue.SimpleQueue[tuple[Operations, Done, bool] | None] = queue.SimpleQueue()
        self._handles: dict[str, int] = {}
        self._failed: DiskError | None = None
        # used by the thread alone
        self._optional: set[str] = set()  # files of optional batches
        self._dropped: set[str] = set()  # optional files that were removed to free space
        self._closing = False
        self.full = ""
        self._thread = threading.Thread(target=self._serve, name="disk", daemon=True)
        self._thread.start()

    def list(self) -> list[str]:
        return sorted(path.name for path in self._folder.iterdir())

    def read(self, name: str) -> bytes:
        try:
            return (self._folder / name).read_bytes()
        except OSError as error:
            raise DiskError(f"{self._folder / name}: {error.strerror}") from None

    def submit(self, operations: Operations, done: Done, if_room: bool = False) -> None:
        self._queue.put((operations, done, if_room))

    def close(self) -> None:
        """Finish what is queued, then end the thread."""
        self._closing = True
        self._queue.put(None)
        self._thread.join(5)

    def _serve(self) -> None:
        while True:
            batch = self._queue.get()
            if batch is None:
                return
            operations, done, if_room = batch
            refused = None
            if self._failed is None:
                try:
                    for operation in operations:
                        if if_room:
                            self._check_space(operation)
                        self._perform(operation, not if_room)
                except OSError as error:
                    if if_room and error.errno in _FULL:
                        refused = self._error_of(error, operation)
                    else:
                        self._failed = self._error_of(error, operation)
            try:
                self._loop.call_soon_threadsafe(done, self._failed or refused)
            except RuntimeError:  # the loop is closed: the process is ending
                return

    def _perform(self, operation: tuple[Any, ...], waits: bool) -> None:
        while True:
            try:
                self._execute(operation)
            except OSError as error:
                if error.errno not in _FULL or operation[0] not in _REPEATABLE or self._closing or not waits:
                    raise
                self.full = str(self._error_of(error, operation))
                if not self._drop_optional():
                    time.sleep(FULL_RETRY_S)
            else:
                self.full = ""
                return

    def _check_space(self, operation: tuple[Any, ...]) -> None:
        """Raise ``OSError`` for a write that would use the reserve, or whose file was removed to free space."""
        if operation[0] == "create":
            self._dropped.discard(operation[1])
            self._optional.add(operation[1])
        elif operation[1] in self._dropped:
            raise OSError(errno.ENOSPC, "it was removed to free space for the log")
        if operation[0] == "write":
            usage = os.statvfs(self._folder)
            if usage.f_bavail * usage.f_frsize < RESERVE_BYTES + len(operation[3]):
                raise OSError(errno.ENOSPC, f"less than {RESERVE_BYTES >> 20} MB would be left for the log")

    def _drop_optional(self) -> bool:
        """Remove the optional files; returns whether there were any."""
        optional = self._optional
        self._optional = set()
        for name in optional:
            self._close_file(name)
            (self._folder / name).unlink(missing_ok=True)
        self._dropped |= optional
        return bool(optional)

    def _error_of(self, error: OSError, operation: tuple[Any, ...]) -> DiskError:
        path = self._folder / operation[1] if len(operation) > 1 else self._folder
        if error.errno in _FULL:
            return DiskError(f"{ProblemCode.DISK_FULL}: {path} could not be written ({error.strerror})", full=True)
        return DiskError(f"{ProblemCode.DISK_FAULT}: {operation[0]} of {path}: {error.strerror}")

    def _handle(self, name: str) -> int:
        handle = self._handles.get(name)
        if handle is None:
            handle = os.open(self._folder / name, os.O_RDWR | os.O_CLOEXEC)
            self._handles[name] = handle
        return handle

    def _execute(self, operation: tuple[Any, ...]) -> None:
        verb = operation[0]
        if verb == "write":
            _write_all(self._handle(operation[1]), operation[3], operation[2])
        elif verb == "sync":
            os.fdatasync(self._handle(operation[1]))
        elif verb == "create":
            self._close_file(operation[1])
            flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
            handle = os.open(self._folder / operation[1], flags, 0o600)
            self._handles[operation[1]] = handle
            try:
                if operation[2]:  # writing zeros instead would hold up the log for 40 ms or more
                    os.posix_fallocate(handle, 0, operation[2])
                os.fsync(handle)
            except OSError:  # free the space that it got
                self._close_file(operation[1])
                (self._folder / operation[1]).unlink(missing_ok=True)
                raise
        elif verb == "rename":
            self._close_file(operation[1])
            self._close_file(operation[2])
            os.replace(self._folder / operation[1], self._folder / operation[2])
        elif verb == "remove":
            self._remove(operation[1])
        elif verb == "keep":
            self._optional.discard(operation[1])
        elif verb == "sync_dir":
            sync_directory(self._folder)
        else:
            raise AssertionError(f"no disk operation {verb!r}")

    def _remove(self, name: str) -> None:
        """Remove a file.  Another thread closes it: freeing a segment's blocks would hold up the log for 20 ms."""
        try:
            handle = os.open(self._folder / name, os.O_PATH | os.O_CLOEXEC)
        except OSError:  # it is gone, or no descriptor is free
            handle = None
        self._close_file(name)
        (self._folder / name).unlink(missing_ok=True)
        if handle is not None:
            threading.Thread(target=os.close, args=(handle,), name="disk-close", daemon=True).start()

    def _close_file(self, name: str) -> None:
        handle = self._handles.pop(name, None)
        if handle is not None:
            os.close(handle)


def _write_all(handle: int, data: bytes, offset: int) -> None:
    view = memoryview(data)
    while view:
        written = os.pwrite(handle, view, offset)
        view = view[written:]
        offset += written
