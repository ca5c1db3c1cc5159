"""Reads files from a backup, and proves that nothing is missing.  Everything here blocks, and raises ``VolumeError``.

If the record of a subfolder cannot be loaded, ``restic dump`` ends its archive there, properly, and exits with 0.
So this module is its only user, and compares each result with a count from ``restic ls``.
"""

from __future__ import annotations

import posixpath
import re
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from typing import IO, cast

import msgspec

from kernel.ports.protocols import VolumeError

from . import temporary
from .listing import more_connections
from .process import Call, Check, Damaged, Restic

_PIECE_BYTES = 64 * 1024
#: The kinds of entries that restic archives.  It shows others as empty files, and only at the top.
_ARCHIVED = ("file", "dir", "symlink")
_UNREADABLE_FOLDER = re.compile(r"^ignoring error for (/.*?): ", re.MULTILINE)

#: Returns so many bytes, or all with -1; fewer only at the end.
Read = Callable[[int], bytes]


class NotInBackup(VolumeError):
    """A backup was read, and has no such path."""


class Node(msgspec.Struct):
    """A line of ``restic ls --json``.  The first line describes the snapshot, and has no path."""

    path: str = ""
    type: str = ""
    size: int = 0
    mode: int = 0  # with Go's positions of the bits beyond the permissions
    uid: int = 0
    gid: int = 0
    mtime: str = ""


@dataclass(slots=True)
class Listed:
    """A file or folder, and what its archive must have."""

    node: Node
    entries: int = 0
    size: int = 0
    #: By path: the pipes and devices directly inside the folder.
    special: dict[str, Node] = field(default_factory=dict)

    def add(self, node: Node) -> None:
        """Count something inside the folder."""
        if node.type in _ARCHIVED:
            self.entries += 1
            self.size += node.size if node.type == "file" else 0
        elif posixpath.dirname(node.path) == self.node.path:
            self.special[node.path] = node


class Reader:
    """Reads one backup.  ``new_check`` gives the ``check`` of each command."""

    def __init__(self, restic: Restic, snapshot: str, new_check: Callable[[], Check] = lambda: lambda: None) -> None:
        self._restic = restic
        self._snapshot = snapshot
        self._new_check = new_check

    def find(self, path: str) -> Listed:
        """Count what the backup has at a path, or raise :class:`NotInBackup`."""
        listed = Listed(Node(path, "dir", mode=0o700)) if path == "/" else None
        try:
            for node in self._nodes(path):
                if node.path == path:
                    listed = Listed(node)
                elif listed is not None and _is_inside(node.path, path):
                    listed.add(node)
        except Damaged as error:
            # restic also loads the folders beside the path, whose damage does not matter once it has been listed.
            folders = self._unreadable_folders()
            if not folders:  # A deletion that ran meanwhile looks like damage.
                raise VolumeError(str(error)) from None
            if listed is None or any(_is_inside(folder, path) for folder in folders):
                raise Damaged(f"the folder {folders[0]} cannot be read: {error}") from None
        if listed is None:
            raise NotInBackup(f"backup {self._snapshot[:8]} has no {path}")
        return listed

    @contextmanager
    def file(self, listed: Listed) -> Iterator[Read]:
        """Open a file.  The read that reaches its end raises an error unless the file is complete."""
        size = 0

        def read(wanted: int) -> bytes:
            nonlocal size
            size += len(data := call.read(wanted))
            if len(data) != wanted:
                self._compare("bytes", size, listed.node.size)
            return data

        with self._running("dump", self._snapshot, listed.node.path) as call:
            yield read

    def members(self, listed: Listed) -> Iterator[tuple[tarfile.TarInfo, Read]]:
        """Yield each entry inside a folder with its content.  The end raises an error unless all have arrived."""
        entries = size = 0
        with self._running("dump", self._snapshot, listed.node.path) as call:
            try:
                with tarfile.open(fileobj=cast(IO[bytes], call), mode="r|", bufsize=_PIECE_BYTES) as archive:
                    while (member := archive.next()) is not None:
                        vars(archive)["members"].clear()  # It would remember every file.
                        if member.size or listed_path(member) not in listed.special:
                            entries += 1
                            size += member.size
                        content = archive.extractfile(member) if member.isfile() else None
                        yield member, content.read if content is not None else lambda _: b""
            except tarfile.TarError as error:
                raise VolumeError(f"backup {self._snapshot[:8]} cannot be read: {error}") from None
            while call.read(_PIECE_BYTES):  # Only the end shows restic's exit status.
                pass
            self._compare("entries", entries, listed.entries)
            self._compare("bytes", size, listed.size)

    def _compare(self, unit: str, arrived: int, expected: int) -> None:
        if arrived != expected:
            raise VolumeError(
                f"restic has delivered {arrived} of {expected} {unit} of backup {self._snapshot[:8]}; try again"
            )

    def _nodes(self, path: str) -> Iterator[Node]:
        rest = b""
        with self._running("ls", "--json", "--recursive", self._snapshot, path) as call:
            while piece := call.read_some(_PIECE_BYTES):
                *lines, rest = (rest + piece).split(b"\n")
                yield from (msgspec.json.decode(line, type=Node) for line in lines if line.startswith(b"{"))

    def _unreadable_folders(self) -> list[str]:
        """Only a restore names them.  This one selects no file, because no name is that long."""
        with (
            tempfile.TemporaryDirectory(dir=temporary.substitute()) as target,
            self._running("restore", f"--include={'x' * 300}", f"--target={target}", self._snapshot) as call,
        ):
            try:
                call.read(-1)
            except Damaged:
                return _UNREADABLE_FOLDER.findall(call.errors()) or ["/"]
        return []

    def _running(self, name: str, *words: str) -> AbstractContextManager[Call]:
        # A repository that is never pruned has an index file for each snapshot, and restic first reads them all.
        return self._restic.reading([name, "--no-cache", *more_connections(self._restic), *words], self._new_check())


def listed_path(member: tarfile.TarInfo) -> str:
    """Return the path of an archive's entry as ``restic ls`` shows it."""
    return "/" + as_listed(member.name.removeprefix("./").strip("/"))


def as_listed(path: str) -> str:
    """Return a path as restic prints it in JSON, with a mark for each byte that is not UTF-8."""
    return re.sub("[\udc80-\udcff]", "\ufffd", path)


def _is_inside(path: str, folder: str) -> bool:
    return bool(path) and f"{path}/".startswith(f"{folder.rstrip('/')}/")
