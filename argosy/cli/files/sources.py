"""Reads the source of a ``File=`` from the operator's disk."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from argosy_core.rules.files import archive
from argosy_core.rules.files.archive import ARCHIVE_BYTES_MAX, ENTRIES_MAX, Entry, Kind
from argosy_core.rules.files.privacy import is_private
from argosy_core.rules.files.sync import Paths
from argosy_core.rules.wording import format_size

_TOO_LARGE = (
    f"archive_bytes_max: a shipped file or folder has at most {format_size(ARCHIVE_BYTES_MAX)}, with its names; "
    "put larger ones into an image or a volume"
)


def read_source(path: Path, private: Paths | None = None) -> list[Entry]:
    """The entries of a file or folder; raises ``ValueError``.

    If the source itself is a symbolic link, it is followed.  Links inside a folder are kept as links.
    ``private`` gets the paths of the private files and folders.
    """
    try:
        return _walk(os.fsencode(path.resolve(strict=True)), Paths() if private is None else private)
    except OSError as error:
        raise ValueError(f"{os.fsdecode(error.filename or path)}: {error.strerror}") from None


def packed(entries: list[Entry]) -> bytes:
    """The archive of a source; raises ``ValueError`` if it is too large."""
    data = archive.pack(entries)
    if len(data) > ARCHIVE_BYTES_MAX:
        raise ValueError(_TOO_LARGE)
    return data


def leaving_links(entries: list[Entry]) -> list[str]:
    """The links that lead out of their source."""

    def leaves(link: Entry) -> bool:
        goal = os.path.normpath(os.path.join(os.path.dirname(link.path), link.data))
        return goal.split(b"/")[0] in (b"", b"..")

    return [os.fsdecode(entry.path) for entry in entries if entry.kind is Kind.LINK and leaves(entry)]


def _walk(root: bytes, private: Paths) -> list[Entry]:
    entries: list[Entry] = []
    todo = [b""]
    room = ARCHIVE_BYTES_MAX
    while todo:
        inner = todo.pop()
        path = os.path.join(root, inner) if inner else root
        entries.append(entry := _entry(path, inner, room))
        if entry.kind is not Kind.LINK and is_private(os.path.basename(path), os.stat(path).st_mode, entry.data):
            private.add(inner)
        room -= len(entry.data)
        if entry.kind is Kind.FOLDER:
            todo += [os.path.join(inner, name) for name in os.listdir(path)]
        if room < 0:
            raise ValueError(_TOO_LARGE)
        if len(entries) + len(todo) > ENTRIES_MAX:
            raise ValueError(f"entries_max: a shipped folder has at most {ENTRIES_MAX} entries; put it into an image")
    return entries


def _entry(path: bytes, inner: bytes, room: int) -> Entry:
    if inner:
        archive.check_path(inner)
    mode = os.lstat(path).st_mode
    if stat.S_ISDIR(mode):
        return Entry(inner, Kind.FOLDER)
    if stat.S_ISLNK(mode):
        return Entry(inner, Kind.LINK, os.readlink(path))
    if not stat.S_ISREG(mode):
        raise ValueError(f"{os.fsdecode(path)} is a socket, pipe or device; only files, folders and links are shipped")
    with open(path, "rb") as file:
        return Entry(inner, Kind.PROGRAM if mode & stat.S_IXUSR else Kind.FILE, file.read(room + 1))
