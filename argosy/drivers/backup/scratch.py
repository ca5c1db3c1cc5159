"""The directories that hold the copies of volumes during a backup, and the disk space that they leave free.

Each has a note with its place in the host's directory, which its backup keeps locked.  So the copy of one that was
killed, or lost power, can be found and deleted.
"""

from __future__ import annotations

import fcntl
import os
from contextlib import ExitStack, suppress
from pathlib import Path
from uuid import uuid4

from argosy_core.rules import disk_limits
from argosy_core.rules.backups.jobs import NotCaptured, Unsafe
from argosy_core.rules.backups.volume_backups import STAGING_PREFIX
from argosy_core.rules.wording import format_size

from ..volumes.copy_shelf import Shelf
from ..volumes.paths import VolumeDirectory, open_folder, path_of, remove_entry

#: The share of a disk's bytes and inodes that stays free, and the most bytes that this means.
RESERVE = disk_limits.BACKUP_RESERVE
RESERVE_BYTES_MAX = disk_limits.BACKUP_RESERVE_BYTES_MAX
_NOTES = "backup.copies"


class Scratch:
    """A new directory beside a volume; if the volume is a mount point, in the host's directory ``base``."""

    def __init__(self, base: Path, volume: VolumeDirectory) -> None:
        #: when the volume was in the state of the finished copy
        self.instant = 0.0
        self._base = base
        name = f"{STAGING_PREFIX}backup-{uuid4().hex}"
        (base / _NOTES).mkdir(0o700, exist_ok=True)
        with ExitStack() as undo:
            parent = os.open(base, os.O_DIRECTORY) if volume.is_fixed else os.dup(volume.parent)
            undo.callback(os.close, parent)
            note = undo.enter_context((base / _NOTES / name).open("wb", buffering=0))
            fcntl.flock(note, fcntl.LOCK_EX)
            note.write(os.fsencode(os.readlink(path_of(parent))))
            os.fsync(note)
            undo.callback(_remove, base / _NOTES / name, parent)
            os.mkdir(name, 0o700, dir_fd=parent)
            self.folder = open_folder(name, parent)
            undo.callback(os.close, self.folder)
            if os.fstat(self.folder).st_uid != os.geteuid():
                raise OSError(f"{name} belongs to another user")
            with suppress(OSError):  # or the copies would inherit it
                os.removexattr(self.folder, "system.posix_acl_default")
            self._undo = undo.pop_all()

    def check_room(self, size: int = 0) -> None:
        """Raise :class:`NotCaptured` unless the disk has its reserve, and ``size`` bytes more; warm copies give way."""
        try:
            check_room(self.folder, size)
        except NotCaptured:
            disk = os.fstatvfs(self.folder)
            with suppress(OSError):
                Shelf(self._base).make_room(
                    self.folder, size + disk_limits.backup_reserve(disk.f_blocks * disk.f_frsize)
                )
            check_room(self.folder, size)

    def close(self) -> None:
        """Delete the directory; can be repeated."""
        self._undo.close()


def check_room(folder: int, size: int = 0) -> None:
    """As :meth:`Scratch.check_room`, for any open directory."""
    disk = os.fstatvfs(folder)
    free = disk.f_bavail * disk.f_frsize
    reserve = disk_limits.backup_reserve(disk.f_blocks * disk.f_frsize)
    if free < reserve + size:
        needs = f"the copy needs {format_size(size)}; " if size else ""
        left = f"{format_size(free)} are free, and {format_size(reserve)} must stay free"
        raise NotCaptured(Unsafe.NO_ROOM, needs + left)
    if disk.f_favail < disk.f_files * RESERVE:
        raise NotCaptured(Unsafe.NO_ROOM, f"only {disk.f_favail} inodes are free")


def sweep(base: Path) -> None:
    """Delete the directories of backups that no longer run.  What cannot be deleted stays for the next sweep."""
    for path in (base / _NOTES).glob(f"{STAGING_PREFIX}*"):
        with suppress(OSError), path.open("rb") as note, ExitStack() as files:
            fcntl.flock(note, fcntl.LOCK_EX | fcntl.LOCK_NB)
            parent = os.open(note.read(), os.O_DIRECTORY)
            files.callback(os.close, parent)
            _remove(path, parent)


def _remove(note: Path, parent: int) -> None:
    with suppress(FileNotFoundError):
        remove_entry(note.name, parent)
    note.unlink()
