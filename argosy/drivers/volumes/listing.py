"""Lists the files of a folder with find(1), and tells which of them cannot change unnoticed."""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterable, Iterator, Set
from itertools import islice
from typing import IO, NamedTuple

#: Seconds by which the data of a write may follow its timestamp.
WRITE_S = 30.0
#: The most files whose versions are remembered, at about 100 bytes each.
SETTLED_MAX = 500_000
#: On these, a write through mmap(2) to a page that has been synced updates the ctime.  On tmpfs it need not.
TRACKING_WRITES = (b"ext4", b"xfs", b"btrfs")


class ListedFile(NamedTuple):
    """A regular file; ``path`` is relative to the folder."""

    path: bytes
    inode: int
    size: int
    hole_bytes: int
    ctime: float
    file_system: bytes

    @property
    def version(self) -> bytes:
        """A digest that changes when the file is written, renamed or replaced."""
        return hashlib.sha256(struct.pack("QQd", self.inode, self.size, self.ctime) + self.path).digest()[:16]


def command(folder: str) -> list[str]:
    """The command whose output :func:`read` parses."""
    return ["find", f"{folder}/", "-type", "f", "-printf", r"%i %s %b %C@ %F %P\0"]


def read(output: IO[bytes]) -> Iterator[ListedFile]:
    """The files in the output of :func:`command`."""
    output.seek(0)
    rest = b""
    while block := output.read(1 << 16):
        *lines, rest = (rest + block).split(b"\0")
        for line in lines:
            inode, size, blocks, ctime, kind, path = line.split(b" ", 5)
            yield ListedFile(path, int(inode), int(size), int(size) - 512 * int(blocks), float(ctime), kind)


def settled(files: Iterable[ListedFile], mapped: Set[int], now: float) -> frozenset[bytes]:
    """The versions of the files whose content, once synced, cannot change unless their version does.

    ``mapped``: the inodes that processes have mapped for writing.
    """
    found = (
        one.version
        for one in files
        if one.file_system in TRACKING_WRITES and one.inode not in mapped and now - one.ctime > WRITE_S
    )
    return frozenset(islice(found, SETTLED_MAX))
