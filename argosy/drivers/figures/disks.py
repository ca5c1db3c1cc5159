"""Measures the file systems of the data directory, the volumes, the engine and the system."""

from __future__ import annotations

import json
import os
import threading
import time
from collections.abc import Collection, Iterable
from contextlib import closing, suppress
from http.client import HTTPException
from pathlib import Path

from argosy_core.rules.figures.values import DISKS_MAX, PATH_CHARS_MAX, Disk
from kernel.util.unix_http import UnixConnection

from ..containers.engine.settings import engine_run
from ..images.engine_disk import image_directory

#: Seconds that a sample waits for the disks, and for which an earlier result then stands in.
WAIT_S = 1.0
VALID_S = 30.0
#: Seconds after which an engine that has not named its root directory is asked again.
ENGINE_AGAIN_S = 30.0


class DiskReader:
    """Measures on a thread of its own, because a network file system may hang; never more than one is stuck."""

    def __init__(self, base: Path, engine: str) -> None:
        """``base``: the data directory.  ``engine``: the URL of the container engine."""
        self._base = base
        self._socket = engine.removeprefix("unix://") if engine.startswith("unix://") else ""
        self._engine_root = self._image_root = ""
        self._engine_due = 0.0
        self._engine_run: object = None  # the one that has named those directories
        self._thread: threading.Thread | None = None
        self._result: tuple[float, tuple[Disk, ...]] = 0.0, ()

    def read(self, volumes: Collection[str]) -> tuple[Disk, ...]:
        """The disks, with those of these volumes; none if they have not answered for a while."""
        if self._thread is None or not self._thread.is_alive():
            self._thread = threading.Thread(target=self._measure, args=(volumes,), name="disks", daemon=True)
            self._thread.start()
            self._thread.join(WAIT_S)
        measured, disks = self._result
        return disks if time.monotonic() - measured < VALID_S else ()

    def _measure(self, volumes: Collection[str]) -> None:
        places = [("data", str(self._base)), ("log", str(self._base / "raft")), ("root", "/")]
        if root := self._find_engine_root():
            places += [("engine", root), ("engine", self._image_root)]
        for volume in sorted(volumes):
            if volume.startswith("/") or root:
                places.append(("volumes", volume if volume.startswith("/") else f"{root}/volumes/{volume}/_data"))
        self._result = time.monotonic(), disks_of(places)

    def _find_engine_root(self) -> str:
        run = engine_run(self._socket)
        if self._socket and run != self._engine_run and time.monotonic() >= self._engine_due:
            with (
                suppress(OSError, HTTPException, ValueError, LookupError, TypeError),
                closing(UnixConnection(self._socket)) as connection,
            ):
                connection.connect()
                self._engine_due = time.monotonic() + ENGINE_AGAIN_S
                connection.request("GET", "/info")
                info = json.loads(connection.getresponse().read())
                self._engine_root, self._image_root = str(info["DockerRootDir"]), image_directory(info)
                self._engine_run = run
                self._engine_due = 0.0
        return self._engine_root


def disks_of(places: Iterable[tuple[str, str]]) -> tuple[Disk, ...]:
    """The file systems of pairs of a use and a directory, each once."""
    found: dict[int, tuple[str, dict[str, None]]] = {}
    for use, path in places:
        with suppress(OSError):  # it does not exist yet, or the host's user may not look there
            found.setdefault(os.stat(path).st_dev, (path, {}))[1][use] = None
    disks: dict[str, Disk] = {}
    for path, uses in list(found.values())[:DISKS_MAX]:
        with suppress(OSError):
            if (disk := _disk(path, tuple(uses))) is not None:
                disks.setdefault(disk.path, disk)
    return tuple(disks.values())


def _disk(path: str, uses: tuple[str, ...]) -> Disk | None:
    """None for a file system that does not know its size, and for a read-only system image, which is always full."""
    usage = os.statvfs(path)
    if not usage.f_blocks or (usage.f_flag & os.ST_RDONLY and "data" not in uses):
        return None
    taken = usage.f_blocks - usage.f_bfree
    shares = [(taken, taken + usage.f_bavail), (usage.f_files - usage.f_favail, usage.f_files)]  # as df(1) counts
    used = max((1000 * part // whole / 1000 for part, whole in shares if whole > 0), default=0.0)
    mount = Path(path).resolve()
    while not os.path.ismount(mount):
        mount = mount.parent
    name = os.fsencode(mount).decode(errors="replace")[:PATH_CHARS_MAX]
    size, free = (min(blocks * usage.f_frsize, 2**60) for blocks in (usage.f_blocks, usage.f_bavail))
    return Disk(name, uses, size, free, min(1.0, max(0.0, used)))
