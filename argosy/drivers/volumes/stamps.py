"""Tells whether a folder has changed since it was copied."""

from __future__ import annotations

import hashlib
import os
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

#: The most entries of a folder that its stamp covers; those nearest to the top come first.
STAMP_ENTRIES_MAX = 10_000


def stamp_of(folder: str, entries_max: int | None = STAMP_ENTRIES_MAX) -> str:
    """A digest of the times at which the entries of a folder were last changed."""
    digest = 0
    for info in islice(_entries(folder), entries_max):
        digest += int.from_bytes(hashlib.sha256(f"{info.st_ino} {info.st_size} {info.st_ctime_ns}".encode()).digest())
    return f"{digest % 2**64:016x}"


def _entries(top: str) -> Iterator[os.stat_result]:
    folders = deque([top])
    while folders:
        with suppress(OSError), os.scandir(folders.popleft()) as entries:  # it may be in use
            for entry in entries:
                yield entry.stat(follow_symlinks=False)
                if entry.is_dir(follow_symlinks=False):
                    folders.append(entry.path)
