"""Completes the copy of a volume with its borrowed files, by mounting each over the empty file in its place.

The mounts are read-only, and exist only for one thread and the programs that it starts, so they end with this process.
Unlike a hard link, a mount changes nothing in the file, and the application can still rename and delete it.

restic cannot read the live directory instead, because that would include files from after the pause.
"""

from __future__ import annotations

import ctypes
import os
import stat
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import cache

from ..machine.linux import CLONE_NEWNS, libc
from ..volumes.paths import open_folder, path_of
from .loans import Inode, Loans, Version, inode_of, version_of
from .mirror import TREE
from .tree import REPLACED, Entry, walk

#: The flags of mount(2) and umount2(2).
_READ_ONLY = 0x1
_REMOUNT = 0x20
_NO_ATIME = 0x400
_BIND = 0x1000
_RECURSIVE = 0x4000
_PRIVATE = 0x40000
_SLAVE = 0x80000
_DETACH = 2
#: Where the volume is mounted beside the tree.
_SOURCE = "source"

#: Reads a folder. It must call its second argument often, which raises an exception to interrupt it.
Reader = Callable[[str, Callable[[], None]], None]


class _Interrupted(BaseException):
    """The thread that waits for the reader has been interrupted."""


@cache
def is_possible() -> bool:
    """Return whether this process may create a mount namespace, as root on a machine can."""
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(_enter_namespace).exception() is None


def read_with_loans(volume: int, copy: int, loans: Loans, read: Reader) -> set[Inode]:
    """Let ``read`` read the whole tree, and return the borrowed files that have changed since the pause.

    What it has read is of one instant only if there are none. It is not called if some have changed already.
    """
    is_interrupted = threading.Event()

    def check() -> None:
        if is_interrupted.is_set():
            raise _Interrupted

    def work() -> set[Inode]:
        with _mounted(volume, copy, loans, check) as (tree, changed):
            if changed:
                return changed
            read(tree, check)
            return _changed(tree, loans)

    with ThreadPoolExecutor(1) as thread:
        try:
            return thread.submit(work).result()
        finally:
            is_interrupted.set()


def _changed(tree: str, loans: Loans) -> set[Inode]:
    """Return the files that have another version, or are no longer mounted."""
    changed = set[Inode]()
    folder = os.open(tree, os.O_DIRECTORY)
    try:
        for inode, places in loans.places.items():
            for place in places:
                info = os.lstat(place, dir_fd=folder)
                if inode_of(info) != inode or version_of(info) != loans.versions[inode]:
                    changed.add(inode)
    finally:
        os.close(folder)
    return changed


@contextmanager
def _mounted(volume: int, copy: int, loans: Loans, check: Callable[[], None]) -> Iterator[tuple[str, set[Inode]]]:
    """Move this thread to a new namespace for good. Yield the tree's path, and the files that have changed already."""
    _enter_namespace()
    with ExitStack() as undo:
        scratch = _reopen(copy, undo)
        os.mkdir(_SOURCE, dir_fd=scratch)
        tree = _bind_privately(f"{path_of(scratch)}/{TREE}", scratch, TREE, undo)
        source = _bind_privately(path_of(_reopen(volume, undo)), scratch, _SOURCE, undo)
        _mount("", path_of(source), _REMOUNT | _BIND | _READ_ONLY | _NO_ATIME)  # The files' mounts inherit this.
        waiting = dict(loans.places)
        os.fchdir(tree)  # The thread has its own working directory by now.
        for entry in walk(source):  # This finds a file also if its directory has been renamed.
            check()
            inode = inode_of(entry.info)
            if inode in waiting and _mount_file(entry, loans.versions[inode], waiting[inode]):
                del waiting[inode]
        os.chdir("/")
        yield f"{path_of(scratch)}/{TREE}", set(waiting)


def _mount_file(entry: Entry, version: Version, places: list[str]) -> bool:
    """Mount a file at paths in the working directory, and return True, unless it has changed."""
    try:
        file = os.open(entry.name, os.O_PATH | os.O_NOFOLLOW, dir_fd=entry.parent)
        try:
            info = os.fstat(file)
            if os.path.samestat(info, entry.info) and stat.S_ISREG(info.st_mode) and version_of(info) == version:
                for place in places:
                    _mount(path_of(file), place, _BIND)
                return True
        finally:
            os.close(file)
    except OSError as error:
        if error.errno not in REPLACED:
            raise
    return False


def _enter_namespace() -> None:
    if libc.unshare(CLONE_NEWNS):
        raise OSError(ctypes.get_errno(), f"unshare: {os.strerror(ctypes.get_errno())}")
    _mount("", "/", _RECURSIVE | _SLAVE)


def _reopen(folder: int, undo: ExitStack) -> int:
    """Open a directory again, because a descriptor from another namespace is of no use for mounts."""
    path = os.readlink(path_of(folder))
    again = os.open(path, os.O_DIRECTORY)
    undo.callback(os.close, again)
    if not os.path.sameopenfile(again, folder):
        raise OSError(f"{path} has been replaced")
    return again


def _bind_privately(source: str, parent: int, name: str, undo: ExitStack) -> int:
    """Mount a directory and open it. Detaching it later removes all mounts inside at once."""
    place = f"{path_of(parent)}/{name}"
    _mount(source, place, _BIND)
    undo.callback(libc.umount2, os.fsencode(place), _DETACH)
    _mount("", place, _PRIVATE)
    folder = open_folder(name, parent)
    undo.callback(os.close, folder)
    return folder


def _mount(source: str, target: str, flags: int) -> None:
    if libc.mount(os.fsencode(source), os.fsencode(target), None, ctypes.c_ulong(flags), None):
        raise OSError(ctypes.get_errno(), f"mount: {os.strerror(ctypes.get_errno())}", target)
