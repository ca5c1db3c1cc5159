"""Gives the files of a mount to the user of its container, for the option ``U``."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from contextlib import suppress

from . import paths


def chown_tree(path: str, uid: int, gid: int, check: Callable[[], None]) -> None:
    """Change the owner of a file or of a whole directory; ``check`` is called for each entry.

    A container may have written the tree, or one above it, so symbolic links are not followed.
    """
    real = paths.resolved(path)
    if real in paths.SYSTEM:
        raise OSError(errno.EPERM, "option U would change the owner of a directory of the system", path)
    top = os.path.basename(real)
    is_directory = os.path.isdir(real)
    try:
        with paths.parent_of(real) as parent:
            _chown(top, parent, uid, gid)
            for _, folders, files, descriptor in os.fwalk(top, dir_fd=parent) if is_directory else ():
                for name in (*folders, *files):
                    check()
                    with suppress(FileNotFoundError):
                        _chown(name, descriptor, uid, gid)
    except RecursionError:
        raise OSError(errno.ELOOP, "option U cannot walk directories that are nested so deeply", path) from None


def _chown(name: str, folder: int, uid: int, gid: int) -> None:
    found = os.stat(name, dir_fd=folder, follow_symlinks=False)
    if (found.st_uid, found.st_gid) != (uid, gid):
        os.chown(name, uid, gid, dir_fd=folder, follow_symlinks=False)
