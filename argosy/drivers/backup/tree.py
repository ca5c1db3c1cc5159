"""Walks the files of a volume while they change.  No link is followed: a unit's user may have put it there."""

from __future__ import annotations

import errno
import hashlib
import os
import stat
from collections.abc import Iterator
from typing import NamedTuple

from argosy_core.rules.backups.staging_names import is_staging

from ..volumes.paths import open_folder

#: What an entry causes if it is deleted, or replaced by one of another type, between two system calls.
REPLACED = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENXIO)


class Entry(NamedTuple):
    """A file or directory.  The descriptor of its parent is open until the walk continues."""

    path: str
    parent: int
    name: str
    info: os.stat_result


def walk(parent: int, name: str = ".", path: str = ".") -> Iterator[Entry]:
    """A directory and all that is in it, parents first; without sockets, which restic leaves out too."""
    try:
        info = os.lstat(name, dir_fd=parent)
        if not stat.S_ISSOCK(info.st_mode):
            yield Entry(path, parent, name, info)
        if stat.S_ISDIR(info.st_mode):
            folder = open_folder(name, parent)
            try:
                for child in os.listdir(folder):
                    if is_staging(child):
                        continue
                    try:
                        info = os.lstat(child, dir_fd=folder)
                    except FileNotFoundError:
                        continue
                    if stat.S_ISREG(info.st_mode):  # A generator for each file would lengthen the pause.
                        yield Entry(f"{path}/{child}", folder, child, info)
                    else:
                        yield from walk(folder, child, f"{path}/{child}")
            finally:
                os.close(folder)
    except OSError as error:
        if error.errno not in REPLACED:
            raise


def fingerprint(folder: int, mapped: set[int]) -> bytes | None:
    """A value that every change in a directory changes; None if there is none, as for ``mapped`` inodes."""
    digest = hashlib.sha256()
    try:
        for *_, info in walk(folder):
            if info.st_ino in mapped and stat.S_ISREG(info.st_mode):
                return None
            digest.update(b"%d %d %d," % (info.st_ino, info.st_size, info.st_ctime_ns))
    except OSError, RecursionError:
        return None
    return digest.digest()
