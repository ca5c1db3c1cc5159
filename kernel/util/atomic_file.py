"""Replaces a file by writing a temporary one and renaming it, so that readers see the old content or the new.

Shims and fences use it, so it imports nothing but ``os``.
"""

from __future__ import annotations

import os

TYPE_CHECKING = False  # importing ``typing`` would cost every shim memory
if TYPE_CHECKING:
    from typing import BinaryIO

    FilePath = str | os.PathLike[str]


class AtomicFile:
    """``with AtomicFile(path) as file``: what the block writes replaces ``path``, unless the block raises.

    ``mode`` is subject to the umask.  With ``sync`` the content is on the disk before the rename; the directory is not
    synced.  ``temporary`` is ``PATH.new`` by default; writers that may run at the same time each need their own.  It
    is removed after a failure.
    """

    def __init__(
        self, path: FilePath, *, mode: int = 0o666, sync: bool = False, temporary: FilePath | None = None
    ) -> None:
        self._path = os.fspath(path)
        self._temporary = os.fspath(temporary or f"{self._path}.new")
        self._mode = mode
        self._sync = sync

    def __enter__(self) -> BinaryIO:
        self._remove_temporary()  # one that a crash left would keep its mode
        self._file = open(self._temporary, "wb", opener=lambda name, flags: os.open(name, flags, self._mode))
        return self._file

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        try:
            try:
                if error_type is None and self._sync:
                    self._file.flush()
                    os.fsync(self._file.fileno())
            finally:
                self._file.close()
            if error_type is None:
                os.replace(self._temporary, self._path)
            else:
                self._remove_temporary()
        except BaseException:
            self._remove_temporary()
            raise

    def _remove_temporary(self) -> None:
        try:
            os.unlink(self._temporary)
        except FileNotFoundError:
            pass


def write_atomically(
    path: FilePath, data: bytes, *, mode: int = 0o666, sync: bool = False, temporary: FilePath | None = None
) -> None:
    """Replace a file with ``data``, as :class:`AtomicFile` does.  An ``OSError`` always names a file."""
    try:
        with AtomicFile(path, mode=mode, sync=sync, temporary=temporary) as file:
            file.write(data)
    except OSError as error:
        if error.filename is None:  # write(2) and fsync(2) know only a descriptor
            error.filename = os.fspath(path)
        raise


def sync_directory(folder: FilePath) -> None:
    """Make the names in a directory durable."""
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)
