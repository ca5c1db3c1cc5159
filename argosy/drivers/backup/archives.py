"""Streams one file or folder of a backup as a tar archive, without storing anything.

``restic dump`` prints a file bare, and a folder without its own entry.  So the first entry is made from ``restic ls``.
"""

from __future__ import annotations

import os
import stat
import tarfile
from collections.abc import Iterator, Mapping
from datetime import datetime

from kernel.ports.protocols import VolumeError

from ..restic.reads import Node, NotInBackup, Read, Reader, listed_path

#: The positions of these bits in Go's ``fs.FileMode``.
_GO_BITS = {23: stat.S_ISUID, 22: stat.S_ISGID, 20: stat.S_ISVTX}
_PART_BYTES = 64 * 1024


def archive(reader: Reader, path: str, links: Mapping[bytes, bytes]) -> Iterator[bytes]:
    """Yield the archive in small parts.  ``links``: see :class:`Layout`.  Raises :class:`VolumeError`."""
    try:
        listed = reader.find(path)
    except NotInBackup as error:
        raise VolumeError(
            f"{error}; a path begins at the top of the volume, not of the container, and --snapshot chooses an "
            "earlier backup"
        ) from None
    if listed.node.type not in ("file", "dir"):
        raise VolumeError(f"{path} is a {listed.node.type} in the backup; fetch the folder that has it")
    if listed.node.type == "file":
        with reader.file(listed) as read:
            yield from _entry(_header(listed.node), read)
    else:
        yield _header(listed.node).tobuf()
        for member, read in reader.members(listed):
            if not member.size and (special := listed.special.get(listed_path(member))) is not None:
                if special.type != "fifo":  # restic does not list the numbers of a device.
                    continue
                member.type = tarfile.FIFOTYPE
            if member.issym() and (target := links.get(b"/" + os.fsencode(member.name.lstrip("/")))):
                member.linkname = os.fsdecode(target)
                member.pax_headers = {key: value for key, value in member.pax_headers.items() if key != "linkpath"}
            yield from _entry(member, read)
    yield bytes(2 * tarfile.BLOCKSIZE)


def _entry(header: tarfile.TarInfo, read: Read) -> Iterator[bytes]:
    yield header.tobuf()
    try:
        while part := read(_PART_BYTES):
            yield part
    except tarfile.TarError as error:
        raise VolumeError(f"{header.name} cannot be read: {error}") from None
    yield bytes(-header.size % tarfile.BLOCKSIZE)


def _header(node: Node) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(node.path.lstrip("/") or ".")
    entry.type = tarfile.DIRTYPE if node.type == "dir" else tarfile.REGTYPE
    entry.size = node.size if node.type == "file" else 0
    entry.mode = node.mode & 0o777 | sum(bit for position, bit in _GO_BITS.items() if node.mode >> position & 1)
    entry.uid = node.uid
    entry.gid = node.gid
    entry.mtime = datetime.fromisoformat(node.mtime).timestamp() if node.mtime else 0
    return entry
