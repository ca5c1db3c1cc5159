"""Records the owners, modes, times and extended attributes of the files of a finished warm copy.

A later restore shares the inodes whose content is the same, and may have changed all that by the time it fails.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from pathlib import Path

import msgspec
from msgspec import Struct

from kernel.ports import VolumeError

from ..backup.tree import Entry, walk
from ..restic.layout import opened_file, parent_of
from .attributes import attributes_of, set_attributes
from .paths import path_of


class _File(Struct, frozen=True, array_like=True):
    path: bytes
    size: int
    owner: tuple[int, int]
    mode: int
    mtime_ns: int
    attributes: dict[bytes, bytes]


def save(folder: int, record: Path, check: Callable[[], None]) -> None:
    """Write the metadata of all regular files in a directory."""
    with record.open("wb") as lines:
        for entry in walk(folder):
            check()
            if stat.S_ISREG(entry.info.st_mode):
                lines.write(msgspec.json.encode(_describe(entry)) + b"\n")


def apply(folder: int, record: Path, check: Callable[[], None]) -> None:
    """Give the files their recorded metadata.  Raise :class:`VolumeError` if one is missing or has another size."""
    with record.open("rb") as lines:
        for line in lines:
            check()
            saved = msgspec.json.decode(line, type=_File)
            path = os.fsdecode(saved.path)
            try:
                with parent_of(folder, path, create=False) as (parent, name):
                    _put_back(Entry(f".{path}", parent, name, os.lstat(name, dir_fd=parent)), saved)
            except OSError as error:
                raise VolumeError(f"the copy is damaged: {path!r}: {error.strerror or error}") from None


def _put_back(entry: Entry, saved: _File) -> None:
    if entry.info.st_size != saved.size:
        raise OSError(f"it has {entry.info.st_size} bytes instead of {saved.size}")
    if _describe(entry) != saved:
        with opened_file(entry) as file:
            os.fchown(file, *saved.owner)
            set_attributes(file, saved.attributes)
            os.fchmod(file, stat.S_IMODE(saved.mode))
            os.utime(file, ns=(saved.mtime_ns, saved.mtime_ns))


def _describe(entry: Entry) -> _File:
    info = entry.info
    attributes = attributes_of(f"{path_of(entry.parent)}/{entry.name}")
    owner = info.st_uid, info.st_gid
    return _File(os.fsencode(entry.path[1:]), info.st_size, owner, info.st_mode, info.st_mtime_ns, attributes)
