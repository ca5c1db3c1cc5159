"""Saves one file or folder of a backup on this machine, or prints it as an archive."""

from __future__ import annotations

import io
import os
import posixpath
import tarfile
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory, TemporaryFile
from typing import IO, TYPE_CHECKING

from ...apps.unpacking import unpack

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer


class _Stream(io.RawIOBase):
    """Makes a file of pieces."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        target = memoryview(buffer)
        self._rest = self._rest or memoryview(next(self._pieces, b""))
        size = min(len(target), len(self._rest))
        target[:size] = self._rest[:size]
        self._rest = self._rest[size:]
        return size


def target_of(volume: str, path: str, destination: str) -> Path:
    """Return where a fetched path goes: into ``destination`` if that is a folder.  Raises ``OSError``."""
    target = Path(destination)
    if target.is_dir():
        target /= posixpath.basename(posixpath.normpath(f"/{path}")) or posixpath.basename(volume.rstrip("/"))
    elif destination.endswith("/") or not target.parent.is_dir():
        raise OSError(f"{destination}: no such folder")
    if os.path.lexists(target):
        raise OSError(f"{target} exists, and is never overwritten; name another destination")
    return target


def save(pieces: Iterator[bytes], target: Path) -> None:
    """Unpack an archive as ``target``, which appears only when it is complete.  Raises ``OSError``."""
    with TemporaryDirectory(prefix=".argosy-", dir=target.parent) as folder:
        try:
            unpack(io.BufferedReader(_Stream(pieces)), Path(folder), target.name)
        except tarfile.TarError as error:
            raise OSError(f"the backup's archive cannot be unpacked: {error}") from None
        for _ in pieces:  # Only the end of the transfer tells that restic has succeeded.
            pass
        Path(folder, target.name).rename(target)


def write_archive(pieces: Iterator[bytes], output: IO[bytes]) -> None:
    """Write an archive whose names begin at the fetched path.  Raises ``OSError``.

    Nothing is written until all has arrived, because the reader would replace a whole file by a part.
    """
    with TemporaryFile() as received:
        received.writelines(pieces)
        received.seek(0)
        try:
            with tarfile.open(fileobj=received, mode="r:") as source, tarfile.open(fileobj=output, mode="w|") as copy:
                parent = None
                for member in source:
                    path = PurePosixPath(member.name.lstrip("/"))
                    parent = parent or path.parent
                    if path.parts:  # The backup has no owner and mode for the top of the volume.
                        member.name = str(path.relative_to(parent))
                        member.pax_headers = {}  # They may repeat the old name.
                        copy.addfile(member, source.extractfile(member) if member.isfile() else None)
        except tarfile.TarError as error:
            raise OSError(f"the backup's archive cannot be read: {error}") from None
