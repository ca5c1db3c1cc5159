"""Unpacks a container's archive on this machine.  The container chooses its content, so no link is ever followed."""

from __future__ import annotations

import errno
import os
import secrets
import shutil
import stat
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from typing import IO

from argosy_core.rules.sessions import PIECE_BYTES

from ..session import warn

_FOLDER = os.O_RDONLY | os.O_DIRECTORY


class _Forward:
    """A stream for :mod:`tarfile`, whose own mode for streams copies each byte several times."""

    def __init__(self, stream: IO[bytes]) -> None:
        self._stream = stream
        self._at = 0

    def tell(self) -> int:
        return self._at

    def read(self, size: int) -> bytes:
        data = self._stream.read(size)
        self._at += len(data)
        return data

    def seek(self, position: int) -> None:
        if position < self._at:
            raise tarfile.StreamError("the archive is damaged")
        while self._at < position and self.read(min(position - self._at, PIECE_BYTES)):
            pass


def unpack(stream: IO[bytes], folder: Path, name: str, keeps_owners: bool = False) -> None:
    """Unpack an archive of one file or folder into ``folder``, under ``name``; if that is empty, only its content.

    Raises ``OSError`` and ``TarError``.  A file is replaced only by a complete one.
    """
    top: tuple[str, ...] | None = None

    def place(path: str) -> tuple[str, ...]:
        nonlocal top
        parts = PurePosixPath(path.lstrip("/")).parts
        top = parts if top is None else top
        if ".." in parts or parts[: len(top)] != top:
            raise tarfile.TarError(f"{path!r} is outside of what was asked for")
        inside = parts[len(top) :]
        return (name, *inside) if name else inside

    with tarfile.TarFile(fileobj=_Forward(stream)) as archive:  # type: ignore[arg-type]
        while (member := archive.next()) is not None:
            archive.members.clear()  # type: ignore[attr-defined]  # or memory would grow with each file
            if not (parts := place(member.name)):
                continue
            try:
                with _opened(folder, parts[:-1]) as parent:
                    if member.islnk():
                        _link(folder, place(member.linkname), parent, parts[-1])
                    else:
                        _create(archive, member, parent, parts[-1], keeps_owners)
            except OSError as error:
                raise OSError(error.errno, error.strerror, str(folder.joinpath(*parts))) from None


@contextmanager
def _opened(folder: Path, parts: tuple[str, ...]) -> Iterator[int]:
    handle = os.open(folder, _FOLDER)
    try:
        for part in parts:
            outer = handle
            handle = os.open(part, _FOLDER | os.O_NOFOLLOW, dir_fd=handle)
            os.close(outer)
        yield handle
    finally:
        os.close(handle)


@contextmanager
def _replacing(parent: int, name: str) -> Iterator[str]:
    """A temporary name for what replaces a file or a link."""
    temporary = f".argosy-{secrets.token_hex(6)}"
    try:
        yield temporary
        os.replace(temporary, name, src_dir_fd=parent, dst_dir_fd=parent)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(temporary, dir_fd=parent)


def _link(folder: Path, source: tuple[str, ...], parent: int, name: str) -> None:
    with _opened(folder, source[:-1]) as origin, _replacing(parent, name) as temporary:
        os.link("".join(source[-1:]), temporary, src_dir_fd=origin, dst_dir_fd=parent, follow_symlinks=False)


def _create(archive: tarfile.TarFile, member: tarfile.TarInfo, parent: int, name: str, keeps_owners: bool) -> None:
    mode = member.mode & 0o777  # without set-user-ID
    if member.isdir():
        with suppress(FileExistsError):
            os.mkdir(name, mode | 0o700, dir_fd=parent)
        if not stat.S_ISDIR(os.lstat(name, dir_fd=parent).st_mode):
            raise OSError(errno.ENOTDIR, "a folder cannot replace a file, and links are not followed")
    elif member.issym():
        with _replacing(parent, name) as temporary:
            os.symlink(member.linkname, temporary, dir_fd=parent)
    elif member.isfile() and (content := archive.extractfile(member)) is not None:
        with _replacing(parent, name) as temporary:
            handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent)
            with open(handle, "wb") as file:
                shutil.copyfileobj(content, file, PIECE_BYTES)
                file.flush()
                os.chmod(file.fileno(), mode)
                os.utime(file.fileno(), (member.mtime, member.mtime))
    else:
        warn(f"{member.name!r} is left out: it is a device or a pipe")
        return
    if keeps_owners:
        os.chown(name, member.uid, member.gid, dir_fd=parent, follow_symlinks=False)
