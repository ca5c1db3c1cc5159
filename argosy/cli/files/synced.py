"""Reads the source of a ``File=...,mount=sync`` from the operator's disk: all of it that is no data and that fits."""

from __future__ import annotations

import os
import stat
from dataclasses import dataclass
from pathlib import Path

import msgspec

from argosy_core.rules.files import archive, privacy, sync
from argosy_core.rules.files.archive import ENTRIES_MAX
from argosy_core.rules.files.sync import TREE_BYTES_MAX, Kind, Node, Paths
from argosy_core.rules.wording import format_size
from kernel.util import presence

from ..units.origins import tracked_files

#: These change without an edit.
_IGNORED = frozenset(b".git .hg .svn .DS_Store __pycache__ .mypy_cache .pytest_cache .ruff_cache".split())
#: Folders of packages, which can be left out without the code beside them.
_PACKAGES = frozenset(b"node_modules vendor venv .venv".split())
#: What a node takes in a tree besides its name and its data, and the bytes that tell a database's file.
_NODE_BYTES = 40
_START_BYTES = 512


@dataclass(slots=True)
class _Part:
    """What is shipped whole or not at all, since half of a program's files may be worse than none."""

    path: bytes
    size: int = 0
    entries: int = 0

    @property
    def share(self) -> float:
        """How much of the limits it takes."""
        return max(self.size / TREE_BYTES_MAX, self.entries / ENTRIES_MAX)


class SyncedFolder:
    """A folder as a release has it; one that is missing is empty.  Raises ``ValueError``."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._root = os.fsencode(path)
        self._large = Paths()
        self._unreadable = Paths()
        self._databases = Paths()
        self.private = Paths()
        self._omitted: set[bytes] = set()
        self.tree = sync.folder(b"", ())
        try:
            names = self._names(b"") if presence.exists(path) else []
        except OSError as error:
            raise ValueError(f"{path}: {error.strerror}") from None
        if len(names) > ENTRIES_MAX:
            self._large.add(b"")
            self.tree = Node(b"", Kind.OMITTED)
        elif self._is_database(b""):
            self._databases.add(b"")
        else:
            if names and privacy.is_private(b"", path.stat().st_mode):
                self.private.add(b"")
            self._choose(names)
            self.tree = sync.folder(b"", filter(None, map(self._node, names)))

    def warnings(self) -> list[str]:
        """What is left out."""
        limits = f"{format_size(TREE_BYTES_MAX)} and {ENTRIES_MAX} entries"
        reasons = {
            f"edits in {{}} do not arrive: a release ships at most {limits} of a folder": self._large,
            "edits in {} do not arrive: you cannot read that": self._unreadable,
            "changes in {} do not arrive: a database is imported once, and never touched again": self._databases,
        }
        return [text.format(paths) for text, paths in reasons.items() if paths.count]

    def revise(self, tree: Node) -> None:
        """Ship another tree, which may have private files of the live release."""
        self.tree = tree
        nodes = list(tree.children)
        for node in nodes:  # It grows during the loop.
            nodes += node.children
            if node.is_private or privacy.is_private(node.name, stat.S_IROTH, node.data):
                self.private.add(node.name)

    def first_marks(self) -> bytes:
        """The file ``FIRST_MARKS`` of its import.  What git does not track may be data that only this checkout has."""
        tracked = tracked_files(self.path)
        return msgspec.msgpack.encode(sync.first_marks(self.tree, lambda path: tracked is None or path in tracked))

    def _names(self, inner: bytes) -> list[bytes]:
        names = {*os.listdir(os.path.join(self._root, inner))} - _IGNORED - {sync.FIRST_MARKS.encode()}
        return [os.path.join(inner, name) for name in sorted(names)]

    def _is_database(self, inner: bytes) -> bool:
        return any(os.path.lexists(os.path.join(self._root, inner, name)) for name in sync.DATABASE_MARKERS)

    def _choose(self, names: list[bytes]) -> None:
        """Omit parts until the others fit: packages first, then the largest."""
        parts = [_Part(name) for name in names]
        total = _Part(b"")
        for part in parts:  # it grows during the loop
            parts += self._measure(part)
        for part in sorted(parts, key=lambda part: (os.path.basename(part.path) in _PACKAGES, part.share, part.path)):
            more = _Part(b"", total.size + part.size, total.entries + part.entries)
            if more.share > 1:
                self._omitted.add(part.path)
            else:
                total = more

    def _measure(self, part: _Part) -> list[_Part]:
        """Measure a part, but only up to the limits; returns the parts inside it."""
        todo = [part.path]
        inside = []
        while todo and part.share <= 1:
            inner = todo.pop()
            part.size, part.entries = part.size + len(inner) + _NODE_BYTES, part.entries + 1
            try:
                archive.check_path(inner)
                info = os.lstat(os.path.join(self._root, inner))
                is_apart = os.path.basename(inner) in _PACKAGES or info.st_size > TREE_BYTES_MAX // 4
                if is_apart and inner != part.path:
                    inside.append(_Part(inner))
                elif not stat.S_ISDIR(info.st_mode):
                    part.size += info.st_size
                elif not self._is_database(inner):
                    todo += self._names(inner)
            except ValueError:
                self._omitted.add(inner)
            except OSError:
                continue  # it is reported when it is read
        return inside if part.share <= 1 else []

    def _node(self, inner: bytes) -> Node | None:
        try:
            return self._read(inner)
        except OSError:
            return _omit(inner, self._unreadable)

    def _read(self, inner: bytes) -> Node | None:
        path = os.path.join(self._root, inner)
        name = os.path.basename(inner)
        mode = os.lstat(path).st_mode
        is_private = not mode & stat.S_IROTH
        if stat.S_ISREG(mode) and sync.is_database_file(name, _start(path, _START_BYTES)):
            self._databases.add(inner)
            return None  # its journal comes and goes, which must not change the release
        if inner in self._omitted:
            return _omit(inner, self._large)
        if stat.S_ISDIR(mode):
            if self._is_database(inner):
                return _omit(inner, self._databases)
            if is_private:
                self.private.add(inner)
            return sync.folder(name, filter(None, map(self._node, self._names(inner))), is_private)
        if not stat.S_ISREG(mode):
            return sync.leaf(name, Kind.LINK, os.readlink(path)) if stat.S_ISLNK(mode) else None
        data = _start(path, TREE_BYTES_MAX)
        if privacy.is_private(name, mode, data):
            self.private.add(inner)
        return sync.leaf(name, Kind.PROGRAM if mode & stat.S_IXUSR else Kind.FILE, data, is_private)


def _omit(inner: bytes, reason: Paths) -> Node:
    reason.add(inner)
    return Node(os.path.basename(inner), Kind.OMITTED)


def _start(path: bytes, count: int) -> bytes:
    with open(path, "rb") as file:
        return file.read(count)
