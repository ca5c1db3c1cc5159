"""The real :class:`argosy_core.rules.volumes.missing_paths.PathMemory`.

Its memory is one file in the host's directory.
"""

from __future__ import annotations

import asyncio
import os
import stat
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from argosy_core.rules.volumes.usage import contains
from kernel.util.atomic_file import write_atomically

from ..machine.threads import call_in_thread
from .host_paths import mount_of
from .volatility import IN_MEMORY, volatile_among

FILE = "paths.seen"
#: The most paths that a machine remembers.  Those that were used longest ago give way.
PATHS_MAX = 10_000
_FSTAB = Path("/etc/fstab")

_Done = Callable[[bool | None, BaseException | None], None]


class _Sight(NamedTuple):
    """What is at a path now."""

    mount_point: str  # empty if the path does not exist
    has_data: bool = False
    is_lasting: bool = False
    unmounted: tuple[str, ...] = ()  # the mount points of configured disks that would cover it

    def lacks(self, former_mount_point: str | None) -> bool:
        """Return whether the data is missing.  A directory that was emptied on its own disk is meant to be so."""
        if former_mount_point in self.unmounted:  # Any files here are leftovers, which that disk normally hides.
            return True
        return former_mount_point is not None and not self.has_data and self.mount_point != former_mount_point


class SeenPaths:
    """The host paths that have held data on this machine, each with the mount point of its disk."""

    def __init__(self, loop: asyncio.AbstractEventLoop, base: Path) -> None:
        self._loop = loop
        self._file = base / FILE
        self._lock = threading.Lock()
        self._seen = _read(self._file)
        self._stored = dict(self._seen)

    def look(self, path: str, done: _Done) -> None:
        """See the port."""
        self._call(lambda: self._examine(path, forgets=False), done)

    def forget(self, path: str, done: _Done) -> None:
        """See the port."""
        self._call(lambda: self._examine(path, forgets=True), done)

    def find_volatile(self, paths: list[str], done: Callable[[list[str] | None, BaseException | None], None]) -> None:
        """See the port."""
        self._call(lambda: volatile_among(paths), done)

    def knows(self, path: str) -> bool:
        """See the port."""
        return path in self._stored

    def _call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Use a thread for each path, because a network share may hang."""

        def ended(result: T | None, error: BaseException | None) -> None:
            with suppress(RuntimeError):  # the host is stopping
                self._loop.call_soon_threadsafe(done, result, error)

        call_in_thread("host path", work, ended)

    def _examine(self, path: str, forgets: bool) -> bool:
        if (sight := _sight_of(path)) is None:
            return False
        with self._lock:
            is_missing = sight.lacks(self._seen.get(path))
            if is_missing and not forgets:
                return True
            if sight.has_data or is_missing:
                self._seen.pop(path, None)
            if sight.has_data and sight.is_lasting:
                self._seen[path] = sight.mount_point
            if len(self._seen) > PATHS_MAX:
                del self._seen[next(iter(self._seen))]
            if self._seen != self._stored:
                with suppress(OSError):  # on a full disk, the next look tries again
                    write_atomically(self._file, msgspec.json.encode(self._seen), mode=0o600, sync=True)
                    self._stored = dict(self._seen)
        return is_missing


def missing_among(base: Path, paths: tuple[str, ...]) -> tuple[str, ...]:
    """Return the paths that the host with this directory would wait for.  This blocks, and changes nothing."""
    seen = _read(base / FILE) if paths else {}
    return tuple(path for path in paths if path in seen and (sight := _sight_of(path)) and sight.lacks(seen[path]))


def _sight_of(path: str) -> _Sight | None:
    """Return None if this host cannot tell; the engine may have more rights."""
    try:
        mode = os.stat(path).st_mode
        has_data = stat.S_ISREG(mode)
        if stat.S_ISDIR(mode):
            with os.scandir(path) as entries:  # this triggers an automount, so the mount table is read afterwards
                has_data = any(entry.name != "lost+found" for entry in entries)
    except FileNotFoundError, NotADirectoryError:
        return _Sight("")
    except OSError:
        return None
    resolved = os.path.realpath(path)
    point, kind = mount_of(resolved, Path("/proc/self/mounts").read_text(errors="replace"))
    point = point or "/"
    unmounted = tuple(disk for disk in _configured_mounts() if len(disk) > len(point) and contains(disk, resolved))
    return _Sight(point, has_data, kind not in IN_MEMORY, unmounted)


def _configured_mounts() -> list[str]:
    try:
        rows = [line.split() for line in _FSTAB.read_text(errors="replace").splitlines()]
    except OSError:
        return []
    return [row[1].replace("\\040", " ").rstrip("/") for row in rows if row[1:] and not row[0].startswith("#")]


def _read(file: Path) -> dict[str, str]:
    try:
        return msgspec.json.decode(file.read_bytes(), type=dict[str, str])
    except OSError, msgspec.DecodeError:
        return {}
