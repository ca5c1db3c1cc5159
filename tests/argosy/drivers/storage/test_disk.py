"""The real disk port on a full disk."""

from __future__ import annotations

import asyncio
import errno
import os
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers.storage import disk
from argosy.drivers.storage.disk import RESERVE_BYTES, RealDisk
from kernel.ports.protocols import DiskError


class SmallDisk:
    """Simulates a disk of ``size`` bytes that holds only the files in ``folder``."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path, size: int) -> None:
        self.folder, self.size = folder, size
        self.begin = threading.Event()
        real = disk._write_all

        def write(handle: int, data: bytes, offset: int) -> None:
            self.begin.wait()
            if self.used() + len(data) > self.size:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            real(handle, data, offset)

        monkeypatch.setattr(disk, "_write_all", write)
        monkeypatch.setattr(os, "posix_fallocate", lambda handle, offset, size: write(handle, bytes(size), offset))
        about = os.statvfs(folder)

        def left(_: Any) -> os.statvfs_result:
            values = list(about)
            values[0] = values[1] = 1
            values[4] = max(self.size - self.used(), 0)
            return os.statvfs_result(values)

        monkeypatch.setattr(disk.os, "statvfs", left)

    def used(self) -> int:
        return sum(path.stat().st_size for path in self.folder.iterdir())


def run(small: SmallDisk, *batches: tuple[list[Any], bool], until: Callable[[], bool] | None = None) -> list[Any]:
    """The result of each batch; all are queued before the first of them begins.

    With ``until``, the disk grows once an operation waits for space and that condition holds.
    """

    async def work() -> list[Any]:
        loop = asyncio.get_running_loop()
        port = RealDisk(loop, small.folder)
        ends: list[asyncio.Future[DiskError | None]] = []
        for operations, if_room in batches:
            end = loop.create_future()
            ends.append(end)
            port.submit(operations, end.set_result, if_room)
        small.begin.set()
        if until is not None:
            while not (port.full and until()):
                await asyncio.sleep(0.01)
            small.size *= 2
        found = [await asyncio.wait_for(end, 20) for end in ends]
        port.close()
        return found

    return asyncio.run(work())


def piece(name: str, offset: int, size: int, last: bool = False) -> list[Any]:
    """The operations that write a piece of an optional file."""
    begun = [("create", name, 0)] if not offset else []
    return [*begun, ("write", name, offset, bytes(size)), ("sync", name), *([("keep", name)] if last else [])]


def test_optional_writes_leave_space_for_the_log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They are refused well before the disk is full."""
    small = SmallDisk(monkeypatch, tmp_path, RESERVE_BYTES + 5000)
    first, second, third = run(
        small, (piece("a.part", 0, 3000), True), (piece("a.part", 3000, 3000), True), ([("create", "log", 8000)], False)
    )
    assert first is None and third is None
    assert second.full and "for the log" in str(second)


def test_optional_files_are_removed_when_a_write_waits_for_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Their later pieces are refused until they are created again; none of that is a disk fault."""
    monkeypatch.setattr(disk, "RESERVE_BYTES", 0)
    small = SmallDisk(monkeypatch, tmp_path, 10_000)
    found = run(
        small,
        (piece("a.part", 0, 5000), True),
        ([("create", "log", 8000)], False),
        (piece("a.part", 5000, 100), True),
        ([("remove", "a.part")], False),
        (piece("a.part", 0, 100, last=True), True),
        ([("rename", "a.part", "a")], False),
    )
    assert [error is None for error in found] == [True, True, False, True, True, True]
    assert found[2].full
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "log"]


def test_a_completed_optional_file_is_not_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A snapshot whose pieces are all written only needs to be renamed."""
    monkeypatch.setattr(disk, "RESERVE_BYTES", 0)
    monkeypatch.setattr(disk, "FULL_RETRY_S", 0.01)
    small = SmallDisk(monkeypatch, tmp_path, 10_000)
    found = run(
        small,
        (piece("a.part", 0, 5000, last=True), True),
        ([("create", "log", 8000)], False),
        ([("rename", "a.part", "a")], False),
        until=(tmp_path / "a.part").exists,
    )
    assert found == [None, None, None]
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "log"]


def test_writes_do_not_wait_until_a_removed_file_is_freed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    close, written, freed = os.close, threading.Event(), threading.Event()

    def close_slowly(handle: int) -> None:
        if os.readlink(f"/proc/self/fd/{handle}") == f"{tmp_path}/old (deleted)" and written.wait(60):
            freed.set()
        close(handle)

    (tmp_path / "old").write_bytes(b"entries")
    monkeypatch.setattr(os, "close", close_slowly)
    operations = [("remove", "old"), ("remove", "missing"), ("create", "new", 10)]
    assert run(SmallDisk(monkeypatch, tmp_path, 100), (operations, False)) == [None]
    written.set()
    assert freed.wait(60) and os.listdir(tmp_path) == ["new"]
