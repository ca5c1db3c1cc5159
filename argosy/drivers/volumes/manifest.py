"""The manifest of a finished warm copy: the metadata of each entry, and a checksum of each file.

It shows damage without the repository, and several times as fast as restic's SHA-256.  It also has the true metadata
of files, because a later restore shares their inodes, and may have changed those by the time it fails.
"""

from __future__ import annotations

import os
import stat
import zlib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from ..backup.tree import Entry, walk
from ..restic.layout import opened_file
from .attributes import attributes_of, set_attributes
from .paths import path_of

_PIECE_BYTES = 1024 * 1024


class Mismatch(Exception):
    """The files differ from their manifest."""


class _Metadata(Struct, frozen=True, array_like=True):
    owner: tuple[int, int]
    mode: int
    mtime_ns: int
    attributes: dict[bytes, bytes]


class _Item(Struct, frozen=True, array_like=True):
    inode: int
    metadata: _Metadata
    content: tuple[int, int]  # the size and the CRC-32 of a file, or of a link's target


def save(folder: int, manifest: Path, earlier: Path | None, check: Callable[[], None]) -> None:
    """Write the manifest of a directory.  Files that it shares with the copy of an ``earlier`` one are not read."""
    known: dict[bytes, _Item] = {}
    with suppress(OSError, msgspec.DecodeError):
        known = _load(earlier) if earlier is not None else {}
    items = {}
    for entry in walk(folder):
        check()
        info = entry.info
        old = known.get(path := os.fsencode(entry.path[1:]))
        if old is not None and stat.S_ISREG(info.st_mode) and info.st_nlink > 1 and old.inode == info.st_ino:
            items[path] = _Item(info.st_ino, _metadata(entry), old.content)
        elif path:
            items[path] = _Item(info.st_ino, _metadata(entry), _content(entry, check))
    manifest.write_bytes(msgspec.msgpack.encode(items))


def apply(folder: int, manifest: Path, check: Callable[[], None]) -> None:
    """Read all of a directory, and give its files their recorded metadata, or raise :class:`Mismatch`."""
    try:
        items = _load(manifest)
        for entry in walk(folder):
            check()
            if (path := entry.path[1:]) and not _put_right(entry, items.pop(os.fsencode(path), None), check):
                raise Mismatch(f"{path!r} has changed")
    except (OSError, msgspec.DecodeError) as error:
        raise Mismatch(str(error)) from None
    if items:
        raise Mismatch(f"{os.fsdecode(min(items))!r} is missing")


def _put_right(entry: Entry, item: _Item | None, check: Callable[[], None]) -> bool:
    if item is None or item.content != _content(entry, check):
        return False
    if _metadata(entry) == (saved := item.metadata):
        return True
    if not (stat.S_ISREG(entry.info.st_mode) and stat.S_ISREG(saved.mode)):
        return False
    with opened_file(entry) as file:
        os.fchown(file, *saved.owner)
        set_attributes(file, saved.attributes)
        os.fchmod(file, stat.S_IMODE(saved.mode))
        os.utime(file, ns=(saved.mtime_ns, saved.mtime_ns))
    return True


def _load(manifest: Path) -> dict[bytes, _Item]:
    return msgspec.msgpack.decode(manifest.read_bytes(), type=dict[bytes, _Item])


def _metadata(entry: Entry) -> _Metadata:
    """Only a file's time counts: another file system may round those that cannot be put right."""
    info = entry.info
    attributes = attributes_of(f"{path_of(entry.parent)}/{entry.name}")
    mtime_ns = info.st_mtime_ns if stat.S_ISREG(info.st_mode) else 0
    return _Metadata((info.st_uid, info.st_gid), info.st_mode, mtime_ns, attributes)


def _content(entry: Entry, check: Callable[[], None]) -> tuple[int, int]:
    if stat.S_ISLNK(entry.info.st_mode):
        target = os.fsencode(os.readlink(entry.name, dir_fd=entry.parent))
        return len(target), zlib.crc32(target)
    size = checksum = 0
    if stat.S_ISREG(entry.info.st_mode):
        with opened_file(entry) as file:
            while size < entry.info.st_size and (piece := os.read(file, min(_PIECE_BYTES, entry.info.st_size))):
                check()
                size, checksum = size + len(piece), zlib.crc32(piece, checksum)
    return size, checksum
