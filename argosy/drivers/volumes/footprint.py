"""Estimates what a tree of files takes on a disk besides the files' data. The figures are those of ext4."""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import struct
import subprocess
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass

from kernel.ports.protocols import VolumeError

from ..backup.tree import walk
from ..restic.layout import BLOCK_BYTES, Layout, opened_file
from .paths import path_of

#: The blocks and the inodes that a restore's own directories take.
_STAGING = 8
#: The bytes of a directory's entry besides its name, with the padding.
_ENTRY_BYTES = 12
#: The longest target of a symbolic link that fits into its inode.
_INLINE_LINK_BYTES = 59
#: The type of ext2, ext3 and ext4. XFS and Btrfs make inodes from free space, so their count says nothing.
_FIXED_INODES = b"ef53"
#: FS_IOC_FIEMAP, with the start, length and flags of a request, and the numbers of extents found and wanted.
_FIEMAP = 0xC020660B
_REQUEST = struct.Struct("=QQIII4x")
#: The offset, length and flags of an extent.
_EXTENT = struct.Struct("=Q8xQ16xI12x")
_EXTENTS_AT_ONCE = 128
#: FIEMAP_EXTENT_SHARED and FIEMAP_EXTENT_ENCODED. The real size of a compressed extent is not reported.
_UNCERTAIN = 0x2000 | 0x8


@dataclass(slots=True)
class Footprint:
    """The sums for the entries that have been added."""

    block_bytes: int
    inodes: float = 0
    #: What the last blocks of the files leave unused.
    unused_bytes: int = 0
    #: The entries of the top directory, whose blocks stay taken when it is emptied.
    top_bytes: int = 0
    #: The other directories, and the symbolic links.
    inner_bytes: int = 0

    def add(self, path: str, is_folder: bool, link_bytes: int, file_bytes: int, names: int = 1) -> None:
        """Count an entry, which shares its inode among so many ``names``."""
        parent, _, name = path.removeprefix("./").strip("/").rpartition("/")
        entry_bytes = 2 * (_ENTRY_BYTES + len(os.fsencode(name)))  # A directory's blocks may be half empty.
        if parent:
            self.inner_bytes += entry_bytes
        else:
            self.top_bytes += entry_bytes
        if is_folder or link_bytes > _INLINE_LINK_BYTES:
            self.inner_bytes += self.block_bytes
        self.unused_bytes += -file_bytes % self.block_bytes
        self.inodes += 1 / names

    def discount_hard_links(self, layout: Layout) -> None:
        """Correct the sums of a backup, because restic's archive shows each name of a file as a copy."""
        self.inodes -= layout.further_names
        if self.block_bytes >= BLOCK_BYTES:
            self.unused_bytes = max(0, self.unused_bytes - layout.further_unused)


def of_folder(folder: int) -> Footprint:
    """Return the footprint of a directory, whose files may change meanwhile."""
    found = Footprint(os.fstatvfs(folder).f_frsize)
    for path, _, _, info in walk(folder):
        if path != ".":
            is_folder = stat.S_ISDIR(info.st_mode)
            link_bytes = info.st_size if stat.S_ISLNK(info.st_mode) else 0
            found.add(path, is_folder, link_bytes, 0, 1 if is_folder else max(1, info.st_nlink))
    return found


def freed_bytes(folder: int) -> int:
    """Return the bytes that deleting the files of a directory is sure to free.

    Blocks do not count if another file or a snapshot shares them, or if their file has a name outside the directory.
    """
    device = os.fstat(folder).st_dev
    names = Counter[int]()
    freed = 0
    for entry in walk(folder):
        info = entry.info
        if not stat.S_ISREG(info.st_mode) or info.st_dev != device or not info.st_blocks:
            continue
        if info.st_nlink > 1:
            names[info.st_ino] += 1
            if names[info.st_ino] != info.st_nlink:
                continue
        with suppress(OSError), opened_file(entry) as file:
            freed += max(0, info.st_blocks * 512 - _uncertain_bytes(file))
    disk = os.fstatvfs(folder)
    return min(freed, (disk.f_blocks - disk.f_bfree) * disk.f_frsize)


def _uncertain_bytes(file: int) -> int:
    found = start = 0
    while True:
        request = _REQUEST.pack(start, 2**63 - 1 - start, 0, 0, _EXTENTS_AT_ONCE)
        answer = bytearray(request + bytes(_EXTENTS_AT_ONCE * _EXTENT.size))
        try:
            fcntl.ioctl(file, _FIEMAP, answer)
        except OSError as error:
            if error.errno not in (errno.EOPNOTSUPP, errno.ENOTTY):
                raise
            return 0
        count = _REQUEST.unpack_from(answer)[3]
        for offset, length, flags in _EXTENT.iter_unpack(answer[_REQUEST.size :][: count * _EXTENT.size]):
            found += length if flags & _UNCERTAIN else 0
            start = offset + length
        if count < _EXTENTS_AT_ONCE:
            return found


def extra_bytes(backup: Footprint, present: Footprint) -> int:
    """Return what a backup needs besides its files' sizes, less the directories that emptying the volume frees.

    The top entries are staged in another directory first, and the volume's own may then have to grow for them.
    """
    top_bytes = backup.top_bytes + max(0, backup.top_bytes - present.top_bytes)
    inner_bytes = max(0, backup.inner_bytes - present.inner_bytes)
    return backup.unused_bytes + top_bytes + inner_bytes + _STAGING * backup.block_bytes


def require_inodes(volume: str, folder: int, backup: Footprint, present: Footprint) -> None:
    """Raise :class:`VolumeError` if the disk would lack inodes for a backup even without the present data."""
    needed = round(backup.inodes) + _STAGING
    available = os.fstatvfs(folder).f_favail + round(present.inodes)
    if needed <= available:
        return
    command = ["stat", "--file-system", "--format=%t", path_of(folder)]
    if subprocess.run(command, capture_output=True, check=True).stdout.strip() == _FIXED_INODES:
        raise VolumeError(
            f"the backup of {volume} needs {needed} inodes, and only {available} would be free without the present "
            "data; delete other files on its disk, for example with 'argosy image prune'"
        )
