"""Copies files to and from a container, by the rules of ``docker cp``.  They travel as tar archives."""

from __future__ import annotations

import fcntl
import io
import os
import posixpath
import sys
import tarfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from actors.operator.verbs.apps import service as verbs
from actors.operator.verbs.apps.service import Replica
from argosy_core.rules.sessions import PIECE_BYTES, CopyAction, PathKind

from ..session import ClientSession
from ..units.exec import write_output
from ..units.relay import Relay
from .containers import exchange_with
from .unpacking import unpack


@dataclass(frozen=True, slots=True)
class Copier:
    """Its methods raise ``OSError``.  ``is_stand_in``: the container only lends the volumes of a stopped service."""

    session: ClientSession
    replica: Replica
    follows_link: bool
    keeps_owners: bool
    is_stand_in: bool = False

    def download(self, source: str, destination: str) -> None:
        """Copy from the container; ``-`` prints the archive."""
        path = _absolute(source)
        target = Path(destination).resolve()
        follows_link = self.follows_link or source.endswith(("/", "/."))
        if destination == "-":
            self._relay("read", path, follows_link, None, write_output)
            return
        if source.endswith(("/", "/.")) and self._stat(path).kind == "file":
            raise OSError(f"{source} is not a folder")
        names_folder = destination.endswith(("/", "/."))
        if target.is_dir() and os.path.islink(destination):  # an earlier copy may have brought it
            raise OSError(f"{destination} is a link to {str(target)!r}; name that path to write there")
        if target.is_dir():
            folder = target
            name = "" if posixpath.basename(source) == "." else posixpath.basename(path)
        elif target.exists() and not target.is_file():
            raise OSError(f"{destination} is neither a file nor a folder; - writes an archive to standard output")
        elif names_folder:  # made here, so that the container cannot make it a link
            if (kind := self._stat(path).kind) != "folder":
                raise OSError(
                    f"{destination}: no such folder" if kind == "file" else f"{source}: no such file or folder"
                )
            folder = Path(destination)
            name = ""
            follows_link = True
            folder.mkdir(0o700)
        else:  # a link there is replaced
            folder = Path(destination).parent
            name = Path(destination).name
        reader, writer = _pipe()
        with ThreadPoolExecutor(1) as thread:
            unpacked = thread.submit(self._unpack, reader, folder, name)
            with suppress(BrokenPipeError), open(writer, "wb") as pipe:  # the thread says why it has stopped reading
                self._relay("read", path, follows_link, None, lambda _, data: pipe.write(data))
            unpacked.result()

    def _unpack(self, reader: int, folder: Path, name: str) -> None:
        with open(reader, "rb") as pipe:
            try:
                unpack(pipe, folder, name, self.keeps_owners)
            except tarfile.TarError as error:
                raise OSError(f"the container's archive cannot be unpacked: {error}") from None
            while pipe.read(PIECE_BYTES):  # only the session's end tells that it was complete
                pass

    def upload(self, source: str, destination: str) -> None:
        """Copy into the container; ``-`` unpacks the archive on standard input into a folder."""
        found = self._stat(_absolute(destination))
        if self.is_stand_in and not found.is_mounted:
            raise OSError(f"the service is not running, and {found.path} is in none of its volumes; start it first")
        if found.path != _absolute(destination) and not destination.endswith("/"):
            raise OSError(f"{destination} is a link to {found.path!r}; name that path to write there")
        if source == "-":
            self._relay("write", found.path, False, 0, write_output)
            return
        path = Path(source).resolve() if self.follows_link or source.endswith(("/", "/.")) else Path(source)
        is_folder = path.is_dir() and not path.is_symlink()
        if found.kind == "folder":
            is_content = os.path.basename(source) == "."
            folder = found.path
            name = "" if is_content else os.path.basename(os.path.abspath(source))
        elif (is_folder and found.kind == "file") or (not is_folder and destination.endswith("/")):
            raise OSError(f"{destination} is not a folder in the container")
        else:
            folder, name = posixpath.split(found.path)
            if found.kind == "missing" and self._stat(folder).kind == "missing":
                raise OSError(f"{folder}: no such file or folder in the container")
        reader, writer = _pipe()
        with ThreadPoolExecutor(1) as thread:
            packed = thread.submit(self._pack, writer, path, name)
            try:
                with open(reader, "rb"):
                    self._relay("write", folder, False, reader, write_output)
            finally:
                with suppress(BrokenPipeError):  # any other failure here is the cause of the session's
                    packed.result()

    def _pack(self, writer: int, path: Path, name: str) -> None:
        def owned(member: tarfile.TarInfo) -> tarfile.TarInfo:
            archive.members.clear()  # type: ignore[attr-defined]  # or memory would grow with each file
            if not self.keeps_owners:
                member.uid = 0
                member.gid = 0
                member.uname = ""
                member.gname = ""
                member.mode &= 0o1777
            return member

        with (
            _Output(io.FileIO(writer, "w")) as pipe,
            tarfile.TarFile(None, "w", pipe, copybufsize=PIECE_BYTES) as archive,
        ):
            try:
                for one in [path] if name else sorted(path.iterdir()):
                    archive.add(one, name or one.name, filter=owned)
            except OSError:
                pipe.write(b"!")  # or zeros in a file could pass for the end of the archive
                raise

    def _stat(self, path: str) -> PathKind:
        answer = bytearray()
        self._relay("stat", path, True, None, lambda _, data: answer.extend(data))
        return msgspec.json.decode(answer, type=PathKind)

    def _relay(
        self,
        action: CopyAction,
        path: str,
        follows_link: bool,
        source: int | None,
        write: Callable[[str, bytes], object],
    ) -> None:
        opened = self.session.fetch(
            verbs.COPY.query(self.replica.unit, self.replica.machine, action, path, follows_link)
        )
        code, error = Relay(self.session, exchange_with(self.replica, opened), source).run(write)
        if code:
            raise OSError(f"{self.replica.unit}: {error}")


class _Output(io.BufferedWriter):
    """A pipe for :mod:`tarfile`, which asks for the position once, before it writes."""

    def tell(self) -> int:
        return 0


def _absolute(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def _pipe() -> tuple[int, int]:
    """One that holds a whole piece, where the system allows that."""
    reader, writer = os.pipe()
    if sys.platform == "linux":
        with suppress(OSError):
            fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIECE_BYTES)
    return reader, writer
