"""The mounts of this process, read without touching any of them."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import NamedTuple


class Mount(NamedTuple):
    """A line of proc_pid_mountinfo(5)."""

    folder: str
    device: str  # MAJOR:MINOR
    source: str
    options: frozenset[str]  # of the file system
    kind: str = ""  # the type of the file system


def mount_table() -> dict[str, Mount]:
    """The topmost mount at each folder, the oldest first."""
    return {mount.folder: mount for mount in mounts_by_id().values()}


def mounts_by_id() -> dict[int, Mount]:
    """Return all mounts, also the hidden ones, the oldest first."""
    table = {}
    for line in Path("/proc/thread-self/mountinfo").read_bytes().splitlines():
        fields = [_unescape(field) for field in line.split(b" ")]
        table[int(fields[0])] = Mount(
            folder=fields[4],
            device=fields[2],
            source=fields[-2],
            options=frozenset(fields[-1].split(",")),
            kind=fields[-3],
        )
    return table


def mount_at(folder: Path) -> Mount | None:
    """What is mounted at a path without links."""
    return mount_table().get(str(folder))


def _unescape(field: bytes) -> str:
    return os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda found: bytes([int(found[1], 8)]), field))
