"""Gives the files of a mount to the user of its container, for the option ``U``."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from contextlib import suppress

from . import paths


def ids_of(user: str, read: Callable[[str], str]) -> tuple[int, int]:
    """The ids of ``USER[:GROUP]``; ``read`` gives a file of the container.  Raises ``OSError`` for an unknown name."""
    name, _, group = user.partition(":")
    name = name or "0"
    account = _entry(read("/etc/passwd"), name, 4)
    if account is None and not _is_id(name):
        raise OSError(f"the image has no user {name}")
    uid, gid = (int(account[2]), int(account[3])) if account else (int(name), 0)
    if not group or _is_id(group):
        return uid, int(group or gid)
    entry = _entry(read("/etc/group"), group, 3)
    if entry is None:
        raise OSError(f"the image has no group {group}")
    return uid, int(entry[2])


def _is_id(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= 10 and int(text) < 2**31


def _entry(text: str, wanted: str, count: int) -> list[str] | None:
    """The first ``count`` fields of the line with this name or id."""
    for line in text.split("\n"):
        fields = line.split(":")[:count]
        if len(fields) == count and all(map(_is_id, fields[2:])) and wanted == fields[2 if _is_id(wanted) else 0]:
            return fields
    return None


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
