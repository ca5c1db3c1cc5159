"""Folders whose edits go into a volume (``File=...,mount=sync``): what is shipped, and what a volume remembers.

Each file that came from a release has a *mark* with its digest.  It is replaced or deleted only while it still has that
content.  The mark of a folder lists the *tokens* of the entries that have arrived; those are not looked at again, so a
file that the service has deleted stays deleted.
"""

from __future__ import annotations

import bz2
import hashlib
import posixpath
import re
from collections.abc import Callable, Iterable
from enum import IntEnum
from typing import NamedTuple

import msgspec

from .archive import ARCHIVE_BYTES_MAX

#: The extended attribute with a mark.  Unlike a hidden file, no program stumbles over it.
ATTRIBUTE = "user.argosy.sync"
#: The file in which an import brings the first marks.  It is removed before a container starts.
FIRST_MARKS = ".argosy-first-marks"
#: The most bytes of a tree, with room for what compression adds to random data.
TREE_BYTES_MAX = ARCHIVE_BYTES_MAX * 7 // 8
#: ext4 has 4 KiB for the attributes of a folder.  Further entries are compared whenever the folder changes.
TOKEN_BYTES = 6
TOKENS_MAX = 600
#: The most paths of each kind in a report.
NAMED_MAX = 20
#: A folder with one of these belongs to a database server.
DATABASE_MARKERS = tuple(b"PG_VERSION ibdata1 aria_log_control WiredTiger appendonlydir influxd.bolt node.lock".split())
_DATABASE_FILE = re.compile(rb".*(\.(sqlite3?|rdb|aof|mdb|ldb|sst|ibd|duckdb|wal)|-(wal|shm|journal))|MANIFEST-\d+")
_DIGEST_BYTES = 16


class Kind(IntEnum):
    """What a node is.  The numbers are stored."""

    FILE = 0
    PROGRAM = 1
    FOLDER = 2
    LINK = 3
    #: it exists and is not shipped, so the volume keeps what it has there
    OMITTED = 4


class Origin(IntEnum):
    """How a file came into its volume, which decides whether a release may delete it.  The numbers are stored."""

    RELEASE = 0
    IMPORT = 1
    #: the service may have written it, before the import or with the content of a release
    UNKNOWN = 2


class Node(msgspec.Struct, frozen=True, array_like=True):
    """A file, a link, or a folder with all that is in it."""

    name: bytes
    kind: Kind
    digest: bytes = b""  # of its data, or of its children
    data: bytes = b""
    is_private: bool = False  # others may not read it
    children: tuple[Node, ...] = ()

    @property
    def token(self) -> bytes:
        """What stands for this version of it in the mark of its folder."""
        return digest_of(b"%d/%s/%s" % (self.kind, self.name, self.digest))[:TOKEN_BYTES]

    @property
    def is_placeholder(self) -> bool:
        """Whether a folder has only hidden entries, as in a checkout that lacks the data."""
        return all(child.name.startswith(b".") for child in self.children)

    def without_data(self) -> Node:
        """All that a comparison needs."""
        return msgspec.structs.replace(self, data=b"", children=tuple(one.without_data() for one in self.children))


class Mark(NamedTuple):
    """The content that a file was given."""

    digest: bytes
    origin: int

    def dump(self, path: bytes) -> bytes:
        """The attribute of a file.  It names the path, because a copy that the service makes is the service's."""
        return digest_of(path) + self.digest + bytes([self.origin])

    @classmethod
    def load(cls, path: bytes, value: bytes) -> Mark | None:
        """The reverse of :meth:`dump`."""
        return cls(value[_DIGEST_BYTES:-1], value[-1]) if value.startswith(digest_of(path)) else None


class Paths(msgspec.Struct):
    """Some paths as messages name them, and the number of all."""

    named: list[str] = []
    count: int = 0
    #: All of them, as they are. Machines before 0.12.0 leave it empty.
    every: list[bytes] = []

    @classmethod
    def of(cls, paths: Iterable[bytes]) -> Paths:
        """Count these paths."""
        found = cls()
        for path in paths:
            found.add(path)
        return found

    def add(self, path: bytes) -> None:
        """Count a path."""
        self.count += 1
        self.every.append(path)
        if len(self.named) < NAMED_MAX:
            text = path.decode(errors="backslashreplace") or "."
            self.named.append(text if text.isprintable() else repr(text))

    def __str__(self) -> str:
        more = self.count - len(self.named)
        named = ", ".join(self.named)
        return f"{named} and {more} more" if more else named


class Report(msgspec.Struct):
    """What a release does to a volume, and what it leaves."""

    added: Paths = msgspec.field(default_factory=Paths)
    replaced: Paths = msgspec.field(default_factory=Paths)
    deleted: Paths = msgspec.field(default_factory=Paths)
    conflicts: Paths = msgspec.field(default_factory=Paths)
    databases: Paths = msgspec.field(default_factory=Paths)
    kept: Paths = msgspec.field(default_factory=Paths)

    @property
    def is_complete(self) -> bool:
        """Whether it has every path that it counts."""
        return all(len(paths.every) == paths.count for paths in msgspec.structs.astuple(self))

    def changes(self) -> list[str]:
        """A line for each kind of change."""
        kinds = {"adds": self.added, "replaces": self.replaced, "deletes": self.deleted}
        return [f"the release {verb} {paths}" for verb, paths in kinds.items() if paths.count]

    def warnings(self) -> list[str]:
        """A line for each reason why an edit does not arrive."""
        reasons = {
            "conflict in {}: the volume keeps its own version, which the service may have written; to use yours, "
            "delete that one in the container and restart the service": self.conflicts,
            "conflict in {}: the volume has a database there, which is not touched": self.databases,
            "the volume keeps {}, which your folder lacks: the service may have written that": self.kept,
        }
        return [text.format(paths) for text, paths in reasons.items() if paths.count]


def digest_of(data: bytes) -> bytes:
    """The digest of a file's content, or of where a link leads."""
    return hashlib.sha256(data).digest()[:_DIGEST_BYTES]


def leaf(name: bytes, kind: Kind, data: bytes, is_private: bool = False) -> Node:
    """A file or a link."""
    return Node(name, kind, digest_of(data), data, is_private)


def folder(name: bytes, children: Iterable[Node], is_private: bool = False) -> Node:
    """A folder, whatever the order of its entries."""
    ordered = tuple(sorted(children, key=lambda child: child.name))
    return Node(name, Kind.FOLDER, digest_of(b"".join(child.token for child in ordered)), b"", is_private, ordered)


def is_database_file(name: bytes, start: bytes) -> bool:
    """Whether a file that starts like this belongs to a database; a text such as ``zone.db`` does not."""
    is_binary = not start or b"\0" in start[:512]
    is_named = bool(_DATABASE_FILE.fullmatch(name)) and not start.startswith(b"#!")
    return is_named or start.startswith(b"SQLite format 3\0") or (name.endswith(b".db") and is_binary)


def dump_tokens(tokens: list[bytes]) -> bytes:
    """The attribute of a folder; it is never empty."""
    return b"/" + b"".join(tokens[:TOKENS_MAX])


def load_tokens(value: bytes) -> set[bytes]:
    """The reverse of :func:`dump_tokens`."""
    return {value[at : at + TOKEN_BYTES] for at in range(1, len(value), TOKEN_BYTES)}


def first_marks(tree: Node, is_source: Callable[[bytes], bool], path: bytes = b"") -> dict[bytes, bytes]:
    """The attributes of a folder that is being imported.  ``is_source``: whether a path is its author's, not data."""
    marks = dict[bytes, bytes]()
    tokens = []
    for child in tree.children:
        inner = posixpath.join(path, child.name)
        if child.kind is Kind.FOLDER:
            marks |= first_marks(child, is_source, inner)
        elif child.kind in (Kind.FILE, Kind.PROGRAM):
            marks[inner] = Mark(child.digest, Origin.IMPORT if is_source(inner) else Origin.UNKNOWN).dump(inner)
        if child.kind is not Kind.LINK or is_source(inner):  # a link has no attributes, so its token is its mark
            tokens.append(child.token)
    return marks | {path: dump_tokens(tokens)}


def pack(tree: Node) -> bytes:
    """A tree as it is shipped.  Unlike zlib, bzip2 gives the same bytes on every computer."""
    return bz2.compress(msgspec.msgpack.encode(tree))


def unpack(packed: bytes) -> Node:
    """The reverse of :func:`pack`; raises ``ValueError``.  No name in the result leads out of its folder."""
    try:
        tree = msgspec.msgpack.decode(bz2.BZ2Decompressor().decompress(packed, 2 * ARCHIVE_BYTES_MAX), type=Node)
    except (OSError, RecursionError, msgspec.DecodeError) as error:
        raise ValueError(f"it was not shipped for mount=sync: {error}") from None
    nodes = list(tree.children)
    for node in nodes:  # it grows during the loop
        if node.name in (b"", b".", b"..") or b"/" in node.name or b"\0" in node.name:
            raise ValueError(f"{node.name[:80]!r} is not a name inside a folder")
        nodes += node.children
    return tree
