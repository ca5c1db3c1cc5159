"""Chooses the place for restic's temporary files and its output, so that it also works on a full disk."""

from __future__ import annotations

import shutil
import tempfile

#: restic writes each pack of 16 MiB to a temporary file, and uploads five at a time.
_NEEDED_BYTES = 128 * 1024 * 1024
_IN_MEMORY = "/dev/shm"  # noqa: S108 - the files get random names, and are unlinked at once


def substitute() -> str | None:
    """Return a directory in memory if the usual one is short of room and that has more, and otherwise None."""
    try:
        free = _free_bytes(tempfile.gettempdir())
    except FileNotFoundError:  # No directory takes a single byte.
        free = 0
    return _IN_MEMORY if free < _NEEDED_BYTES and free < _free_bytes(_IN_MEMORY) else None


def _free_bytes(folder: str) -> int:
    try:
        return shutil.disk_usage(folder).free
    except OSError:
        return 0
