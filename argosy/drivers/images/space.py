"""How much of a file system images may use.  It may also hold the Raft log, volumes and the logs of units."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules import disk_limits

RESERVE_BYTES_MAX = disk_limits.IMAGE_RESERVE_BYTES_MAX
#: Unused images are removed to keep a fifth of the inodes free, within these limits, but never more than half of all.
FREE_INODES_MIN = 100_000
FREE_INODES_MAX = 500_000
#: A pull is aborted when less than this is free, and it has taken half of what was.
PULL_FREE_BYTES_MIN = 128 * 1024**2


class Space(NamedTuple):
    """The free bytes of a file system, and how many of them images must not take."""

    free: int
    reserve: int
    #: This matters only where images are unpacked.  The cluster's own copy of a layer is a single file.
    lacks_inodes: bool = False
    #: An alert or a backup without room is near.
    is_crowded: bool = False

    @property
    def room(self) -> int:
        """The bytes that images may still take."""
        return self.free - self.reserve

    @property
    def shortage(self) -> int:
        """The bytes to free: unused images are removed well before new ones are refused."""
        return 2 * self.reserve - self.free


def space_of(path: Path) -> Space:
    """The space where a path is, or would be created; raises ``OSError``."""
    usage = os.statvfs(next(folder for folder in (path, *path.parents) if folder.exists()))
    size = usage.f_blocks * usage.f_frsize
    free = usage.f_bavail * usage.f_frsize
    inodes = min(max(usage.f_files // 5, FREE_INODES_MIN), FREE_INODES_MAX, usage.f_files // 2)  # Btrfs counts none.
    is_crowded = free < disk_limits.comfortable_bytes(size)
    return Space(free, disk_limits.image_reserve(size), usage.f_favail < inodes, is_crowded)
