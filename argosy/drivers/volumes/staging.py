"""The staging directory of an operation: it holds new data until that is complete, then the data that was replaced.

It lies beside the volume, or else inside, so that files are exchanged by rename(2).  The names of its entries record
the progress of a switch, so each method can be repeated after a crash::

    part-*            being written
    ready             complete, and on the disk
    ready, old        the volume's entries are on their way to ``old``
    ready, replaced   they are all there; the entries of ``ready`` are on their way to the volume
    done, replaced    the volume has the new data

A restore leaves the directory in that last state for some days.  To undo the restore, another operation takes
``replaced`` as its own ``ready``, and notes in an entry ``from-OPERATION`` where to return it after a failure.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress

from argosy_core.rules.backups.staging_names import is_staging
from argosy_core.rules.backups.volume_backups import STAGING_PREFIX
from kernel.ports.protocols import VolumeError

from .attributes import attributes_of, set_attributes
from .paths import VolumeDirectory, open_folder, path_of, remove_entry

_PART = "part-"
_READY = "ready"
_OLD = "old"
_REPLACED = "replaced"
_DONE = "done"
#: Marks a volume that was created for this operation.
_CREATED = "created"
_FROM = "from-"


class NotStaged(VolumeError):
    """The operation has no staging directory here."""


class Staging:
    """The open staging directory of one operation on one volume."""

    def __init__(self, directory: VolumeDirectory, folder: int, parent: int, name: str) -> None:
        self.directory = directory
        self.folder = folder
        self._parent = parent
        self._name = name

    @classmethod
    @contextmanager
    def open(cls, directory: VolumeDirectory, operation: str, create: bool = False) -> Iterator[Staging]:
        """Open the staging directory, or create it; raises :class:`NotStaged`."""
        parent = directory.folder if directory.is_fixed else directory.parent
        name = f"{STAGING_PREFIX}{operation}-{directory.name}"
        if not operation.isalnum() or (directory.is_fixed and not is_staging(name)):  # It would count as data.
            raise VolumeError(f"{operation!r} is not the id of an operation")
        if name not in os.listdir(parent):
            if not create:
                raise NotStaged(f"the staging directory {name} is missing")
            os.mkdir(name, 0o700, dir_fd=parent)
        folder = open_folder(name, parent)
        try:
            if os.fstat(folder).st_uid != os.geteuid():
                raise VolumeError(f"the staging directory {name} belongs to another user")
            if directory.is_new:
                os.mkdir(_CREATED, dir_fd=folder)
            yield cls(directory, folder, parent, name)
        finally:
            os.close(folder)

    @property
    def is_complete(self) -> bool:
        """Whether all new data has arrived."""
        return self._has(_READY) or self._has(_DONE)

    @property
    def keeps_data(self) -> bool:
        """Whether it has all that the volume had before the switch."""
        return self._has(_DONE) and self._has(_REPLACED)

    @property
    def has_created_volume(self) -> bool:
        """Whether the machine had no such volume before."""
        return self._has(_CREATED)

    def begin(self, attempt: str) -> str:
        """Delete what earlier attempts have written; returns the name of an empty directory for this one."""
        for name in os.listdir(self.folder):
            if name.startswith(_PART):
                remove_entry(name, self.folder)
        os.mkdir(_PART + attempt, 0o700, dir_fd=self.folder)
        return _PART + attempt

    def resume(self) -> str:
        """The name of a directory that keeps what earlier attempts have written."""
        if not self._has(_PART):
            os.mkdir(_PART, 0o700, dir_fd=self.folder)
        return _PART

    def ready(self) -> AbstractContextManager[int]:
        """Open the complete data."""
        return self.entry(_READY)

    def kept(self) -> AbstractContextManager[int]:
        """Open the data that the switch has replaced."""
        return self.entry(_REPLACED)

    def release_kept(self, name: str, parent: int) -> None:
        """Make that data a directory elsewhere on its disk, which must be missing or empty."""
        _move(_REPLACED, self.folder, name, parent)

    def seal(self, part: str) -> None:
        """Mark an attempt as complete, once its data is on the disk."""
        if not self.is_complete:
            subprocess.run(["sync", "--file-system", path_of(self.folder)], check=True)
            self._rename(part, _READY)

    def borrow(self, earlier: str) -> None:
        """Take the data that an earlier operation has replaced as the new data."""
        if self.is_complete:
            return
        with Staging.open(self.directory, earlier) as other:
            if not other.keeps_data:
                raise VolumeError("the data that was kept is no longer there")
            if not self._has(_FROM + earlier):
                os.mkdir(_FROM + earlier, dir_fd=self.folder)
                os.fsync(self.folder)
            _move(_REPLACED, other.folder, _READY, self.folder)

    def take_entries(self) -> None:
        """Empty the volume at once, by moving its entries to where :meth:`begin` deletes them."""
        with self.entry(self.begin(_OLD)) as old:
            _move_entries(self.directory.folder, old)

    def switch(self, replaces: bool) -> None:
        """Exchange the volume's entries, owner and mode for the staged ones."""
        if self._has(_DONE):
            return
        if not self._has(_READY):
            raise VolumeError("the staged data is missing")
        if not self._has(_REPLACED):
            if not self._has(_OLD):
                if not replaces:
                    check_empty(self.directory)
                part = self.begin(_OLD)
                with self.entry(part) as old:
                    copy_attributes(self.directory.folder, old)
                self._rename(part, _OLD)
            with self.entry(_OLD) as old:
                _move_entries(self.directory.folder, old)
            self._rename(_OLD, _REPLACED)
        with self.entry(_READY) as ready:
            _move_entries(ready, self.directory.folder)
            copy_attributes(ready, self.directory.folder)
        self._rename(_READY, _DONE)

    def undo(self) -> None:
        """Revert :meth:`switch` and :meth:`borrow`, however far they got."""
        if self._has(_DONE):
            self._rename(_DONE, _READY)
        if self._has(_REPLACED):
            with self.entry(_READY) as ready:
                _move_entries(self.directory.folder, ready)
            self._rename(_REPLACED, _OLD)
        if self._has(_OLD):
            with self.entry(_OLD) as old:
                _move_entries(old, self.directory.folder)
                copy_attributes(old, self.directory.folder)
            os.rmdir(_OLD, dir_fd=self.folder)
            os.fsync(self.folder)
        for name in os.listdir(self.folder):
            if name.startswith(_FROM) and self._has(_READY):
                with suppress(NotStaged), Staging.open(self.directory, name.removeprefix(_FROM)) as other:
                    _move(_READY, self.folder, _REPLACED, other.folder)

    def remove(self) -> None:
        """Delete the directory with all that is in it."""
        remove_entry(self._name, self._parent)

    @contextmanager
    def entry(self, name: str) -> Iterator[int]:
        """Open a subdirectory."""
        folder = open_folder(name, self.folder)
        try:
            yield folder
        finally:
            os.close(folder)

    def _has(self, name: str) -> bool:
        return name in os.listdir(self.folder)

    def _rename(self, old: str, new: str) -> None:
        os.rename(old, new, src_dir_fd=self.folder, dst_dir_fd=self.folder)
        os.fsync(self.folder)


def remove_all(directory: VolumeDirectory) -> None:
    """Delete the staging directories beside a volume."""
    for name in os.listdir(directory.parent):
        if re.fullmatch(rf"{re.escape(STAGING_PREFIX)}[^\W_]+-{re.escape(directory.name)}", name):
            remove_entry(name, directory.parent)


def entries(folder: int) -> list[str]:
    """The names in a volume that belong to its data."""
    return [name for name in os.listdir(folder) if not is_staging(name)]


def check_empty(directory: VolumeDirectory) -> None:
    """Raises :class:`VolumeError` if a volume has data; a new file system has none."""
    if set(entries(directory.folder)) - {"lost+found"}:
        path = os.readlink(path_of(directory.folder))
        raise VolumeError(
            f"there is other data in its place, {path}; move that away first; a restore can also --overwrite it"
        )


def copy_attributes(source: int, target: int) -> None:
    """Give a directory the owner, mode and access control lists of another."""
    info = os.fstat(source)
    os.fchown(target, info.st_uid, info.st_gid)
    set_attributes(target, attributes_of(source))  # also removes those that the source lacks
    shutil.copystat(path_of(source), path_of(target))
    os.fsync(target)


def _move(name: str, source: int, new_name: str, target: int) -> None:
    os.rename(name, new_name, src_dir_fd=source, dst_dir_fd=target)
    os.fsync(target)
    os.fsync(source)


def _move_entries(source: int, target: int) -> None:
    for name in entries(source):
        mode = os.lstat(name, dir_fd=source).st_mode
        is_read_only = stat.S_ISDIR(mode) and not mode & stat.S_IWUSR and os.geteuid() != 0
        if is_read_only:  # rename(2) has to change its entry ".."
            os.chmod(name, mode | stat.S_IWUSR, dir_fd=source)
        os.rename(name, name, src_dir_fd=source, dst_dir_fd=target)
        if is_read_only:
            os.chmod(name, mode, dir_fd=target)
    os.fsync(target)
    os.fsync(source)
