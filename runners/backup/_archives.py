"""Streams one file or folder of a backup as a tar archive, without storing anything.

``restic dump`` prints a file bare, and a folder without its own entry.  So the first entry is made from ``restic ls``.
"""

from __future__ import annotations

import tarfile
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager
from datetime import datetime

import msgspec

from kernel.ports import VolumeError

from ..restic.process import Call

#: Runs a command of restic that only reads, given its name and arguments.
Reading = Callable[..., AbstractContextManager[Call]]
_LISTING_BYTES = 64 * 1024


class _Node(msgspec.Struct):
    """A line of ``restic ls --json``.  The first line describes the snapshot, and has no path."""

    path: str = ""
    type: str = ""
    size: int = 0
    mode: int = 0
    uid: int = 0
    gid: int = 0
    mtime: str = ""


def archive(reading: Reading, snapshot: str, path: str, piece_bytes: int) -> Generator[bytes]:
    """Yield the archive in pieces, none of which is empty.  Raises :class:`VolumeError`."""
    node = _Node(path, "dir", mode=0o700) if path == "/" else _find(reading, snapshot, path)
    if node.type not in ("file", "dir"):
        raise VolumeError(f"{path} is a {node.type} in backup {snapshot[:8]}; fetch the folder that has it")
    yield _header(node)
    with reading("dump", snapshot, path) as call:
        while piece := call.read(piece_bytes):
            yield piece
    if node.type == "file":
        yield bytes(-node.size % tarfile.BLOCKSIZE + 2 * tarfile.BLOCKSIZE)


def _find(reading: Reading, snapshot: str, path: str) -> _Node:
    rest = b""
    with reading("ls", "--json", snapshot, path) as call:
        while piece := call.read(_LISTING_BYTES):
            *lines, rest = (rest + piece).split(b"\n")
            for line in lines:
                if line.startswith(b"{") and (node := msgspec.json.decode(line, type=_Node)).path == path:
                    return node
    raise VolumeError(
        f"backup {snapshot[:8]} has no {path}; a path begins at the top of the volume, not of the container, and "
        "--snapshot chooses an earlier backup"
    )


def _header(node: _Node) -> bytes:
    entry = tarfile.TarInfo(node.path.lstrip("/") or ".")
    entry.type = tarfile.DIRTYPE if node.type == "dir" else tarfile.REGTYPE
    entry.size = node.size if node.type == "file" else 0
    entry.mode = node.mode & 0o777
    entry.uid = node.uid
    entry.gid = node.gid
    entry.mtime = datetime.fromisoformat(node.mtime).timestamp() if node.mtime else 0
    return entry.tobuf()
