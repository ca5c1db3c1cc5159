"""The archive of a shipped file or folder, and the pieces in which it is stored.

An archive has names, content, links and the executable bit.  It has no times, owners or other permissions, so two
checkouts of one commit give the same bytes.  Archives come from operators: :func:`unpack` trusts nothing in them.

The format is not tar, because root unpacks it, and so it must be unable to express devices, hard links or set-user-ID
bits.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from enum import IntEnum

import msgspec

#: The most bytes of an archive, and the most entries in it.
ARCHIVE_BYTES_MAX = 8 * 1024 * 1024
ENTRIES_MAX = 10_000
#: The most bytes of a path in an archive, and the most folders above an entry.
PATH_BYTES_MAX = 1_024
DEPTH_MAX = 64
#: The bytes of each piece but the last, which is shorter.
PIECE_BYTES = 256 * 1024
PIECES_MAX = ARCHIVE_BYTES_MAX // PIECE_BYTES + 1


class Kind(IntEnum):
    """What an entry is.  The numbers are stored."""

    FILE = 0
    PROGRAM = 1  # an executable file
    FOLDER = 2
    LINK = 3


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A file, folder or symbolic link."""

    path: bytes  # below the source; empty for the source itself
    kind: Kind
    data: bytes = b""  # the content, or where a link leads


def pack(entries: Sequence[Entry]) -> bytes:
    """The archive of these entries, whatever their order."""
    return msgspec.msgpack.encode(sorted(entries, key=lambda entry: entry.path))


def unpack(archive: bytes) -> list[Entry]:
    """The entries of an archive, each after its folder; raises ``ValueError``.

    The source itself is no link, and nothing lies below a link: whoever writes the entries in order follows none.
    """
    try:
        entries = msgspec.msgpack.decode(archive, type=list[Entry])
    except msgspec.DecodeError as error:
        raise ValueError(f"it is no archive: {error}") from None
    if not 0 < len(entries) <= ENTRIES_MAX or entries[0].path or entries[0].kind is Kind.LINK:
        raise ValueError(f"an archive has 1 to {ENTRIES_MAX} entries, and begins with a file or a folder")
    kinds: dict[bytes, Kind] = {b"": entries[0].kind}
    for entry in entries[1:]:
        check_path(entry.path)
        if entry.path in kinds or kinds.get(entry.path.rpartition(b"/")[0]) is not Kind.FOLDER:
            raise ValueError(f"{entry.path!r} is in the archive twice, or not in a folder")
        kinds[entry.path] = entry.kind
    return entries


def check_path(path: bytes) -> None:
    """Raise ``ValueError`` unless an entry may have this path."""
    if len(path) > PATH_BYTES_MAX or path.count(b"/") > DEPTH_MAX:
        raise ValueError(f"path_bytes_max: a path has at most {PATH_BYTES_MAX} bytes and {DEPTH_MAX} folders")
    if b"\0" in path or not {b"", b".", b".."}.isdisjoint(path.split(b"/")):
        raise ValueError(f"{path!r} is not a path inside a folder")


def split(archive: bytes) -> list[bytes]:
    """The pieces of an archive."""
    return [archive[at : at + PIECE_BYTES] for at in range(0, len(archive) + 1, PIECE_BYTES)]


def hash_of(piece: bytes) -> str:
    """The SHA-256 of a piece."""
    return hashlib.sha256(piece).hexdigest()


def digest_of(size: int, hashes: Sequence[str]) -> str:
    """The name of an archive.  It is made of the hashes of the pieces, so that a host can verify each by itself."""
    return hash_of(" ".join([str(size), *hashes]).encode())


def join(pieces: Sequence[bytes], digest: str) -> bytes:
    """The reverse of :func:`split`; raises ``ValueError`` unless the archive has this digest."""
    archive = b"".join(pieces)
    if digest_of(len(archive), [hash_of(piece) for piece in pieces]) != digest:
        raise ValueError("its content does not match its digest")
    return archive
