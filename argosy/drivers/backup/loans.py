"""Chooses the files that a backup borrows from a live volume, instead of copying them.

The choice decides only what a backup costs. What makes it safe is that a borrowed file is not mapped during the pause,
and has the same version after restic has read it: see ``mirror.py`` and ``mounts.py``.
"""

from __future__ import annotations

import os
import stat
import time
from collections import Counter
from collections.abc import Callable, Set
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules.backups.cautions import Caution
from argosy_core.rules.backups.jobs import NotCaptured

from ..volumes.listing import TRACKING_WRITES, WRITE_S
from .processes import all_processes
from .tree import walk

#: The most files that are borrowed from one volume. Each needs a mount, and Linux allows 100,000 in a namespace.
FILES_MAX = 90_000
_MOUNT_MAX = Path("/proc/sys/fs/mount-max")
#: The mounts that a namespace needs for other purposes, beyond those that exist when the files are chosen.
_SPARE_MOUNTS = 100
#: For fewer bytes, a copy costs less than the further calls of restic.
BYTES_MIN = 1024 * 1024

#: A device and an inode on it.
Inode = tuple[int, int]
#: The ctime and the size of a file.
Version = tuple[int, int]


def inode_of(info: os.stat_result) -> Inode:
    """Return what identifies a file under any of its names."""
    return info.st_dev, info.st_ino


def version_of(info: os.stat_result) -> Version:
    """Return what changes when a file that is not mapped is written, renamed or deleted."""
    return info.st_ctime_ns, info.st_size


@dataclass(slots=True)
class Loans:
    """The borrowed files of one volume."""

    versions: dict[Inode, Version] = field(default_factory=dict)
    #: The bytes that the volume's other files took on the disk when these were chosen.
    copied_bytes: int = 0
    #: Whether one of them had to be copied during the pause.
    has_recalled: bool = False
    #: Their paths in the finished copy, which has empty files there.
    places: dict[Inode, list[str]] = field(default_factory=dict)


class _File(NamedTuple):
    size: int
    inode: Inode
    version: Version
    is_settled: bool
    folder: str
    name: str


def choose(volume: int, excluded: Set[Inode], caution: Caution, require_room: Callable[[int], None]) -> Loans:
    """Return the largest files of an open directory that are unlikely to change soon, except those in ``excluded``.

    Nothing is borrowed from a database while there is room for its copy, because it soon writes to other files too.
    """
    if _file_system(volume) not in TRACKING_WRITES:
        return Loans()
    files = _files(volume)
    written = _open_for_writing({file.name for file in files})
    size = sum({file.inode: file.size for file in files}.values())
    if caution is Caution.ALL or _is_database(files, written):
        with suppress(NotCaptured):
            require_room(size)
            return Loans()
    idle = [file for file in files if file.is_settled and file.inode not in written and file.inode not in excluded]
    if caution:
        newest = _newest(idle, size // 10)
        loans = _largest([file for file in idle if file.inode not in newest], size)
        with suppress(NotCaptured):
            require_room(loans.copied_bytes if loans.versions else size)
            return loans
    return _largest(idle, size)


def _newest(files: list[_File], bytes_left: int) -> set[Inode]:
    """Return the most recently changed files that fit into so many bytes."""
    found = set[Inode]()
    for file in sorted(files, key=lambda file: file.version, reverse=True):
        if file.size <= bytes_left:
            bytes_left -= file.size
            found.add(file.inode)
    return found


def _largest(files: list[_File], volume_bytes: int) -> Loans:
    """Return as many of the largest files as can be mounted."""
    names = Counter(file.inode for file in files)
    loans = Loans(copied_bytes=volume_bytes)
    present = Path("/proc/self/mountinfo").read_bytes().count(b"\n")
    mounts_left = min(FILES_MAX, int(_MOUNT_MAX.read_text()) - present - _SPARE_MOUNTS)
    for file in sorted(files, key=lambda file: file.size, reverse=True):
        if file.size and file.inode not in loans.versions and names[file.inode] <= mounts_left:
            mounts_left -= names[file.inode]
            loans.versions[file.inode] = file.version
            loans.copied_bytes -= file.size
    return loans if volume_bytes - loans.copied_bytes >= BYTES_MIN else Loans()


def _files(volume: int) -> list[_File]:
    """Return the regular files, except those of other file systems that are mounted in the volume."""
    device = os.fstat(volume).st_dev
    settled_before = time.time() - WRITE_S
    return [
        _File(
            size=info.st_blocks * 512,
            inode=inode_of(info),
            version=version_of(info),
            is_settled=info.st_ctime < settled_before,
            folder=path.rpartition("/")[0],
            name=name,
        )
        for path, _, name, info in walk(volume)
        if stat.S_ISREG(info.st_mode) and info.st_dev == device
    ]


def _is_database(files: list[_File], written: dict[Inode, bool]) -> bool:
    """Return whether most of the data is in directories with a file that is open for both reading and writing."""
    folders = {file.folder for file in files if written.get(file.inode)}
    return 2 * sum(file.size for file in files if file.folder in folders) > sum(file.size for file in files)


def _open_for_writing(names: Set[str]) -> dict[Inode, bool]:
    """Return the files with these names that are open for writing, and whether they are open for reading too.

    Other files are not looked at, because their file system may hang.
    """
    found: dict[Inode, bool] = {}
    for pid in all_processes():
        with suppress(OSError):
            for number in os.listdir(f"/proc/{pid}/fd"):
                link = f"/proc/{pid}/fd/{number}"
                with suppress(OSError):
                    if (
                        os.readlink(link).rpartition("/")[2] in names
                        and (mode := os.lstat(link).st_mode) & stat.S_IWUSR
                    ):
                        inode = inode_of(os.stat(link))
                        found[inode] = found.get(inode, False) or bool(mode & stat.S_IRUSR)
    return found


def _file_system(folder: int) -> bytes:
    """Return the type of an open directory's file system, or nothing if that is unknown."""
    words = Path(f"/proc/self/fdinfo/{folder}").read_bytes().split()
    mount = words[words.index(b"mnt_id:") + 1]
    for line in Path("/proc/self/mountinfo").read_bytes().splitlines():
        if line.startswith(mount + b" "):
            return line.partition(b" - ")[2].split()[0]
    return b""
