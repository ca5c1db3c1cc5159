"""restic's cache, and the copies of snapshot files that it keeps as ``REPOSITORY/snapshots/ab/abcd...``.

The cache only saves time, so no function here raises an error.
"""

from __future__ import annotations

import glob
import os
import re
import shutil
from collections.abc import Mapping, Set
from contextlib import suppress
from pathlib import Path

#: The cache of the services that make and restore backups.  The host shares it, so a machine fetches a snapshot once.
_SHARED = "/var/cache/restic"
#: The cache in the directory of a host that may not write to the shared one.
_PRIVATE = "restic-cache"
#: The disk space that one cached snapshot takes.
_SNAPSHOT_BYTES = 4096
#: The disk space that the cache leaves free.
_RESERVE_BYTES = 64 * 2**20
#: Files with other names are still being written.
_ID_CHARS = 64


def choose(base: Path | None, snapshots: int) -> Path | None:
    """Return a writable cache with room for so many snapshots, if there is one.  ``base`` is the host's directory."""
    if base is None:
        return None
    for folder in (Path(os.environ.get("RESTIC_CACHE_DIR") or _SHARED), base / _PRIVATE):
        with suppress(OSError):
            folder.mkdir(0o700, exist_ok=True)
            has_room = shutil.disk_usage(folder).free > _RESERVE_BYTES + snapshots * _SNAPSHOT_BYTES
            if has_room and os.access(folder, os.W_OK):
                return folder.absolute()
    return None


def is_short(environment: Mapping[str, str]) -> bool:
    """Return whether the cache that these variables name is short of room."""
    with suppress(OSError):
        return shutil.disk_usage(environment.get("RESTIC_CACHE_DIR", "")).free < _RESERVE_BYTES
    return False


def is_full(environment: Mapping[str, str], errors: str) -> bool:
    """Return whether restic says that it is full.  Version 0.14 ignores that, and later ones retry for 15 minutes."""
    folder = environment.get("RESTIC_CACHE_DIR", "")
    return bool(folder and re.search(rf"{re.escape(folder)}/.*(no space left|quota exceeded)", errors))


def count(cache: Path, ids: Set[str]) -> int:
    """Return how many of these snapshots are cached."""
    return len(_files_of_repository(cache, ids).keys() & ids)


def prune(cache: Path, ids: Set[str], keep: Set[str]) -> None:
    """Delete the cached snapshots of the repository that has ``ids``, except for those in ``keep``."""
    for snapshot, path in _files_of_repository(cache, ids).items():
        if snapshot not in keep:
            with suppress(OSError):
                os.unlink(path)


def _files_of_repository(cache: Path, ids: Set[str]) -> dict[str, str]:
    """Return the path of each cached snapshot.  The repository is recognized by its snapshots, which saves a call."""
    for folder in glob.iglob(f"{glob.escape(str(cache))}/*/snapshots"):
        files: dict[str, str] = {}
        with suppress(OSError):
            for prefix in os.listdir(folder):
                names = os.listdir(f"{folder}/{prefix}")
                files |= {name: f"{folder}/{prefix}/{name}" for name in names if len(name) == _ID_CHARS}
        if not ids.isdisjoint(files):
            return files
    return {}
