"""Estimates what a tree of files takes on a disk besides the files' data. The figures are those of ext4."""

from __future__ import annotations

import os
import stat
import subprocess
from dataclasses import dataclass

from kernel.ports import VolumeError

from ..backup.tree import walk
from ..restic.layout import BLOCK_BYTES, Layout
from .paths import path_of

#: The blocks and the inodes that a restore's own directories take.
_STAGING = 8
#: The bytes of a directory's entry besides its name, with the padding.
_ENTRY_BYTES = 12
#: The longest target of a symbolic link that fits into its inode.
_INLINE_LINK_BYTES = 59
#: The type of ext2, ext3 and ext4. XFS and Btrfs make inodes from free space, so their count says nothing.
_FIXED_INODES = b"ef53"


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
