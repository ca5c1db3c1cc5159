"""Tells whether a container has written data to its volumes.  Everything here blocks.

The engine fills a new volume with the image's files at its mount point. Those are no data while they are unchanged,
because another machine gets them in the same way.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules.volumes import of_images

from ..containers.engine.client import QUERY_S_MAX, Engine
from .paths import NoVolume, VolumeLocator

#: A volume with more entries counts as having data, which limits the cost of a check.
ENTRIES_MAX = 2_000
#: The most containers whose mounts are remembered.
_CONTAINERS_MAX = 1_024
#: The most folders that are remembered as unwritten.
_FOLDERS_MAX = 4_096
_UNNAMED = re.compile(r"[0-9a-f]{64}")


class _Mount(NamedTuple):
    volume: str
    folder: Path
    #: The image's folder that the volume covers, or None if the engine does not say where that is.
    original: Path | None
    is_unnamed_data: bool


class _File(NamedTuple):
    path: Path
    size: int
    changed_at: int


class VolumeContents:
    """Examines the volumes of containers. It asks the engine only once about each container."""

    def __init__(self, engine: Engine, locator: VolumeLocator) -> None:
        self._engine = engine
        self._locator = locator
        self._check = FolderCheck()
        self._mounts = lru_cache(_CONTAINERS_MAX)(self._read_mounts)

    def have_data(self, volumes: Collection[str], container: str, with_unnamed: bool) -> bool:
        """See :meth:`kernel.ports.protocols.Volumes.have_data`."""
        if not container:
            return with_unnamed or any(map(self._has_files, volumes))
        mounts = self._mounts(container)
        chosen = [mount for mount in mounts if mount.volume in volumes or (with_unnamed and mount.is_unnamed_data)]
        unmounted = set(volumes).difference(mount.volume for mount in mounts)
        is_written = any(self._check.has_data(mount.folder, mount.original) for mount in chosen)
        return is_written or any(map(self._has_files, unmounted))

    def _has_files(self, volume: str) -> bool:
        try:
            return self._check.has_data(Path(self._locator.path(volume)), None)
        except NoVolume:
            return False

    def _read_mounts(self, container: str) -> list[_Mount]:
        found = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container))
        root = ((found.get("GraphDriver") or {}).get("Data") or {}).get("MergedDir")
        mounts = []
        for mount in found["Mounts"]:
            if mount["Type"] == "volume":
                target = mount["Destination"]
                original = Path(root, target.lstrip("/")) if root else None
                is_unnamed_data = _UNNAMED.fullmatch(mount["Name"]) is not None and not of_images.is_scratch(target)
                mounts.append(_Mount(mount["Name"], Path(mount["Source"]), original, is_unnamed_data))
        return mounts


class FolderCheck:
    """Compares folders with those of images, and remembers the result for when their containers are stopped."""

    def __init__(self) -> None:
        #: The hash of each folder's files when they were last found to be those of the image.
        self._unwritten: dict[Path, int] = {}

    def has_data(self, folder: Path, original: Path | None) -> bool:
        """Return whether a folder has a file or link that ``original`` lacks, or that differs from it there.

        Folders, sockets and pipes hold no data. Raise ``OSError`` if something cannot be read.
        """
        files = _files_in(folder)
        if files is None:
            return True
        if not files or self._unwritten.get(folder) == hash(files):
            return False
        if original is None or not all(_is_copy(file, original) for file in files):
            return True
        if len(self._unwritten) >= _FOLDERS_MAX:
            self._unwritten.clear()
        self._unwritten[folder] = hash(files)
        return False


def _files_in(folder: Path) -> frozenset[_File] | None:
    """Return the files and links below a folder, or None if it has too many entries."""
    unread = [Path()]
    files = []
    count = 0
    while unread:
        inner = unread.pop()
        with os.scandir(folder / inner) as entries:
            for entry in entries:
                count += 1
                if count > ENTRIES_MAX:
                    return None
                if entry.is_dir(follow_symlinks=False):
                    unread.append(inner / entry.name)
                elif entry.is_symlink() or entry.is_file():
                    status = entry.stat(follow_symlinks=False)
                    files.append(_File(inner / entry.name, status.st_size, int(status.st_mtime)))
    return frozenset(files)


def _is_copy(file: _File, original: Path) -> bool:
    """The engine's copy keeps the time of the last change, and any write sets that to the present."""
    with suppress(OSError):
        known = (original / file.path).lstat()
        return (known.st_size, int(known.st_mtime)) == (file.size, file.changed_at)
    return False
