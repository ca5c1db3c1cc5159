"""Prepares the files of an earlier backup for a restore of another, so that restic fetches only what differs.

They may be hard links to files that must not change.  restic 0.18 cannot be given those: if one differs in part, it
writes only that part to a new file, and reports success.  So a dry run first compares all contents, and each file
that differs gets an inode of its own.  Whoever has the repository's password chooses the paths, so no link is followed.
"""

from __future__ import annotations

import fcntl
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import datetime
from uuid import uuid4

import msgspec

from ..backup.tree import Entry, walk
from ..volumes.paths import path_of
from .layout import BLOCK_BYTES, Layout, opened_file, parent_of
from .process import Check, Restic, throttled
from .reads import as_listed

#: Earlier versions must never restore over existing files.
SINCE = (0, 17)
#: The options of the restore that follows :func:`prepare`.
OPTIONS = ("--delete", "--overwrite=if-changed")
_PIECE_BYTES = 16 * 1024 * 1024
#: What restic would do with a file.  It creates all others anew.
_UNCHANGED, _UPDATED = "unchanged", "updated"


class _Line(msgspec.Struct):
    """A line of ``restic restore`` has an item, and one of ``restic ls`` a path."""

    action: str = ""
    item: str = ""
    path: str = ""
    size: int = 0
    mtime: datetime | None = None


def prepare(
    restic: Restic, snapshot: str, folder: int, layout: Layout, check: Check, require_room: Callable[[int], None]
) -> set[str]:
    """Leave only files that a restore with :data:`OPTIONS` can use, and return the paths of those that are right.

    ``require_room`` is first told about how many bytes the directory will grow.
    """
    check = throttled(check)
    _keep_only_files(folder, check)
    dry_run = ["restore", "--dry-run", "--verbose=2", "--target", f"{path_of(folder)}/.", snapshot]
    planned = {line.item: line for line in _lines(restic, dry_run, check) if line.item}
    _follow_renames(restic, snapshot, folder, planned, check)
    for sparse in layout.sparse:  # restic would fill the holes of a file that it updates.
        if (line := planned.get(sparse.path)) is not None and line.action != _UNCHANGED:
            line.action = ""
    right = set[str]()
    inodes = set[int]()
    private_bytes = 0
    for entry in _files(folder, check):
        line = planned.get(path := _path(entry), _Line())
        if line.action not in (_UNCHANGED, _UPDATED):
            os.unlink(entry.name, dir_fd=entry.parent)
        elif line.action == _UNCHANGED and entry.info.st_ino not in inodes and "\ufffd" not in path:  # or ambiguous
            right.add(path)
            inodes.add(entry.info.st_ino)
        elif entry.info.st_nlink == 1:
            private_bytes += entry.info.st_blocks * 512
    sizes = [line.size for path, line in planned.items() if path not in right]
    require_room(
        min(sum(sizes), layout.size or sum(sizes)) + sum(-size % BLOCK_BYTES for size in sizes) - private_bytes
    )
    for entry in _files(folder, check):
        if _path(entry) not in right:
            _detach(entry, check)
    for _, folders, _, parent in os.fwalk(".", topdown=False, dir_fd=folder):  # One may be in the way of a link.
        for name in folders:
            with suppress(OSError):
                os.rmdir(name, dir_fd=parent)
    return right


def _keep_only_files(folder: int, check: Check) -> None:
    """A dry run would follow links and wait at pipes, and new files would inherit from their directories."""
    for entry in walk(folder):
        check()
        if stat.S_ISDIR(entry.info.st_mode):
            os.chmod(entry.name, 0o700, dir_fd=entry.parent)
            with suppress(OSError):
                os.removexattr(f"{path_of(entry.parent)}/{entry.name}", "system.posix_acl_default")
        elif not stat.S_ISREG(entry.info.st_mode):
            os.unlink(entry.name, dir_fd=entry.parent)


def _follow_renames(restic: Restic, snapshot: str, folder: int, planned: dict[str, _Line], check: Check) -> None:
    """Move each file that is gone to where a new one has its size and time.  A database recycles its log that way."""
    new = {path: line for path, line in planned.items() if line.size and line.action not in (_UNCHANGED, _UPDATED)}
    sizes = {line.size for line in new.values()}
    gone = {
        (entry.info.st_size, entry.info.st_mtime_ns // 10**9): entry.path[1:]
        for entry in _files(folder, check)
        if entry.info.st_size in sizes and _path(entry) not in planned
    }
    for line in _lines(restic, ["ls", snapshot], check) if gone else ():
        if line.path in new and line.mtime and (old := gone.pop((line.size, int(line.mtime.timestamp())), "")):
            with (
                suppress(OSError),
                parent_of(folder, old, create=False) as (source, old_name),
                parent_of(folder, line.path, create=True) as (target, name),
            ):
                os.rename(old_name, name, src_dir_fd=source, dst_dir_fd=target)
                new[line.path].action = _UPDATED


def _detach(entry: Entry, check: Check) -> None:
    """Give a file its own inode, and a time that makes restic compare its content."""
    if os.lstat(entry.name, dir_fd=entry.parent).st_nlink == 1:
        os.utime(entry.name, dir_fd=entry.parent)
        return
    draft = uuid4().hex
    target = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=entry.parent)
    try:
        with suppress(OSError), opened_file(entry) as source:  # restic fetches what is missing.
            try:
                fcntl.ioctl(target, fcntl.FICLONE, source)
            except OSError:
                while os.sendfile(target, source, None, _PIECE_BYTES):
                    check()
    finally:
        os.close(target)
    os.rename(draft, entry.name, src_dir_fd=entry.parent, dst_dir_fd=entry.parent)


def _files(folder: int, check: Check) -> Iterator[Entry]:
    for entry in walk(folder):
        check()
        if stat.S_ISREG(entry.info.st_mode):
            yield entry


def _path(entry: Entry) -> str:
    return as_listed(entry.path[1:])


def _lines(restic: Restic, arguments: list[str], check: Check) -> Iterator[_Line]:
    rest = b""
    with restic.reading([*arguments, "--json", "--no-lock"], check) as call:
        while True:
            check()
            if call.poll():
                if not (piece := call.read_some(_PIECE_BYTES // 256)):
                    return
                *lines, rest = (rest + piece).split(b"\n")
                yield from (msgspec.json.decode(line, type=_Line) for line in lines if line.startswith(b"{"))
