"""The storage of a slot: a directory or a block device.  Everything here blocks, so it runs in a thread."""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from argosy_core.rules.updates.release import CHUNK_BYTES, Entry, Extent, ReleaseError, digest
from kernel.util.atomic_file import sync_directory

from .. import boot
from . import chunking

#: Bytes of free space that an update leaves on the disk.
RESERVE_BYTES = 64 * 1024 * 1024

Fetch = Callable[[str], bytes | None]


class Backend(Protocol):
    """Where the image of a slot is written."""

    source: str  #: the file system to mount before the image can be started; empty for a directory

    def write(self, entries: list[Entry], fetch: Fetch) -> None:
        """Write an image; ``fetch`` returns a chunk.

        Raises ``OSError``, and :class:`ReleaseError` for a missing chunk.
        """

    def difference(self, entries: list[Entry]) -> str:
        """Read an image back; returns the first difference, or an empty string."""

    def read_chunk(self, entry: Entry, extent: Extent) -> bytes:
        """A chunk of a file as it is stored, unverified; empty if it cannot be read."""


def is_file_system(entries: list[Entry]) -> bool:
    """Whether an image is a single file that is a file system, and not a tree of files."""
    return [(entry.kind, entry.path) for entry in entries] == [("file", boot.IMAGE)]


class Tree:
    """A slot that is a directory."""

    def __init__(self, root: Path, entries: list[Entry]) -> None:
        self.root = root
        self.source = str(root / boot.IMAGE) if is_file_system(entries) else ""

    def write(self, entries: list[Entry], fetch: Fetch) -> None:
        """Write and sync all files."""
        shutil.rmtree(self.root, ignore_errors=True)
        needed = sum(-(-entry.size // CHUNK_BYTES) for entry in entries) * CHUNK_BYTES  # each file rounded up
        if shutil.disk_usage(self.root.parent).free < RESERVE_BYTES + needed:
            raise OSError(
                errno.ENOSPC,
                f"an image of {needed // 1024**2} MiB leaves less than {RESERVE_BYTES // 1024**2} MiB free",
                str(self.root),
            )
        self.root.mkdir(mode=0o755)
        for entry in sorted(entries, key=lambda one: one.path):
            self._write_entry(entry, fetch)
        folders = [self.root / entry.path for entry in entries if entry.kind == "dir"]
        for folder in (self.root, *folders, self.root.parent):
            sync_directory(folder)

    def _write_entry(self, entry: Entry, fetch: Fetch) -> None:
        path = self.root / entry.path
        if entry.kind == "dir":
            path.mkdir(mode=entry.mode | 0o700)
        elif entry.kind == "link":
            path.symlink_to(entry.target)
        else:
            with open(path, "xb") as file:
                for chunk in entry.chunks:
                    file.write(_fetched(fetch, chunk, entry))
                os.fchmod(file.fileno(), entry.mode)
                file.flush()
                os.fsync(file.fileno())

    def remove_byte_code(self, entries: list[Entry]) -> None:
        """Delete the folders of byte code that the image lacks.

        Shims and fences run in Python's isolated mode, which ignores the launcher's ``PYTHONPYCACHEPREFIX``.
        """
        known = {entry.path for entry in entries}
        for folder in list(self.root.rglob("__pycache__")):
            if str(folder.relative_to(self.root)) not in known:
                shutil.rmtree(folder, ignore_errors=True)

    def difference(self, entries: list[Entry]) -> str:
        """Compare names, kinds, modes and contents."""
        present = {str(path.relative_to(self.root)) for path in self.root.rglob("*")} if self.root.is_dir() else set()
        known = {entry.path for entry in entries}
        if present != known:
            return f"{sorted(present ^ known)[0]} is missing, or does not belong to the image"
        for entry in entries:
            path = self.root / entry.path
            if entry.kind == "link":
                same = path.is_symlink() and os.readlink(path) == entry.target
            elif entry.kind == "dir":
                same = path.is_dir() and not path.is_symlink()
            else:
                found = path.lstat()
                same = stat.S_ISREG(found.st_mode) and (found.st_mode & 0o777, found.st_size) == (
                    entry.mode,
                    entry.size,
                )
                same = same and all(
                    digest(self.read_chunk(entry, extent)) == extent.chunk for extent in entry.extents()
                )
            if not same:
                return f"{entry.path} is not as it was signed"
        return ""

    def read_chunk(self, entry: Entry, extent: Extent) -> bytes:
        """Read from the file."""
        return chunking.read(self.root / entry.path, extent)


class Device:
    """A slot that is a block device: the image is a file system, which begins at the first byte."""

    def __init__(self, path: str) -> None:
        self.source = path

    def write(self, entries: list[Entry], fetch: Fetch) -> None:
        """Write the chunks that differ; fails while the device is in use."""
        if not is_file_system(entries):
            raise ReleaseError(
                "malformed", f"a slot on {self.source} takes a file system (release build FILE), not a tree of files"
            )
        [entry] = entries
        handle = os.open(self.source, os.O_RDWR | os.O_EXCL | os.O_CLOEXEC)
        try:
            if not stat.S_ISBLK(os.fstat(handle).st_mode):
                raise OSError(errno.ENOTBLK, "not a block device", self.source)
            capacity = os.lseek(handle, 0, os.SEEK_END)
            if capacity < entry.size:
                raise OSError(errno.ENOSPC, f"an image of {entry.size} bytes does not fit into {capacity}", self.source)
            for chunk, offset, size in entry.extents():
                data = _fetched(fetch, chunk, entry)
                if os.pread(handle, size, offset) != data:
                    _write_all(handle, data, offset)
            os.fsync(handle)
            os.posix_fadvise(handle, 0, 0, os.POSIX_FADV_DONTNEED)  # what is read back comes from the device
        finally:
            os.close(handle)

    def difference(self, entries: list[Entry]) -> str:
        """Compare as many bytes as the image has."""
        if not is_file_system(entries):
            return "a block device holds no tree of files"
        [entry] = entries
        with open(self.source, "rb") as device:  # once: each close drops what the kernel has read ahead
            for number, extent in enumerate(entry.extents()):
                if digest(device.read(extent.size)) != extent.chunk:
                    return f"piece {number} on {self.source} is not as it was signed"
        return ""

    def read_chunk(self, entry: Entry, extent: Extent) -> bytes:
        """Read from the device."""
        return chunking.read(Path(self.source), extent)


def _fetched(fetch: Fetch, chunk: str, entry: Entry) -> bytes:
    data = fetch(chunk)
    if data is None:
        raise ReleaseError("damaged", f"a chunk of {entry.path} is missing")
    return data


def _write_all(handle: int, data: bytes, at: int) -> None:
    while data:
        done = os.pwrite(handle, data, at)
        data = data[done:]
        at = at + done
