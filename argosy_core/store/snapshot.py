"""Snapshot files: the store at one index, in checksummed records, with an end record.

Pure bytes, like the log: a file without its end record was never finished.
"""

from __future__ import annotations

import hashlib
import struct
import zlib
from collections.abc import Callable, Generator, Iterator
from typing import Any, NamedTuple

from .codec import decode, encode
from .image import Image
from .loader import Loader
from .raft import Config
from .store import Store
from .wal import RECORD_BYTES_MAX, DamagedLogError

#: What a file begins with: in the plain format, and in the compact one (``argosy_core/store/image.py``).
MAGIC = b"argosy-snapshot-3\n"
COMPACT_MAGIC = b"argosy-snapshot-4\n"
_RECORD = struct.Struct("<II")
#: The length of a sealed file is a multiple of the first number, plus the second.
_SEAL_BLOCK = 512
_SEAL_SUM = 32
#: Bytes of one piece on its way to disk or to another peer.
CHUNK_BYTES = 256 * 1024
#: Records in such a piece of the compact format: its bytes would hold more keys than can be loaded in one turn.
CHUNK_RECORDS = 8


class Meta(NamedTuple):
    """The metadata of a snapshot, which covers all entries up to ``index``."""

    index: int  # type: ignore[assignment]
    term: int
    config: Config


def file_name(index: int) -> str:
    """File name of the snapshot at ``index``."""
    return f"snap-{index:016d}.snap"


def file_index(name: str) -> int | None:
    """The reverse of :func:`file_name`; None for other files."""
    if name.startswith("snap-") and name.endswith(".snap") and name[5:-5].isdigit():
        return int(name[5:-5])
    return None


def _record(body: bytes) -> bytes:
    return _RECORD.pack(len(body), zlib.crc32(body)) + body


def pieces(meta: Meta, image: Image) -> Iterator[bytes]:
    """The file, piece by piece; the state is the image's, however long it takes."""
    magic = COMPACT_MAGIC if image.is_compact else MAGIC
    yield magic + _record(encode(["meta", meta.index, meta.term, meta.config.dump()]))
    count = 0
    for record in image.records():
        yield _record(record)
        count += 1
    yield _record(encode(["end", count]))


def chunks(meta: Meta, image: Image) -> Generator[tuple[bytes, bool]]:
    """The file in chunks of at most :data:`CHUNK_BYTES`, each with whether it is the last."""
    waiting = bytearray()
    for count, piece in enumerate(pieces(meta, image)):
        if image.is_compact and waiting and count % CHUNK_RECORDS == 0:
            yield bytes(waiting), False
            waiting = bytearray()
        waiting += piece
        while len(waiting) > CHUNK_BYTES:
            yield bytes(memoryview(waiting)[:CHUNK_BYTES]), False
            del waiting[:CHUNK_BYTES]
    yield bytes(waiting), True


def dump(meta: Meta, store: Store) -> bytes:
    """The whole file at once."""
    return b"".join(pieces(meta, Image(store)))


def seal(size: int, digest: Callable[[bytes], bytes]) -> bytes:
    """The trailer by which etcd's tools recognize a complete snapshot of ``size`` bytes.

    They require a length of 32 more than a multiple of 512, and the SHA-256 of the preceding bytes at the end.
    The last two bytes of the padding are its length.  ``digest(padding)`` is the hash of the file and the padding.
    """
    length = 2 + -(size + 2) % _SEAL_BLOCK
    padding = bytes(length - 2) + length.to_bytes(2)
    return padding + digest(padding)


def unseal(data: bytes) -> bytes:
    """A file without its trailer, if it has one."""
    content = data[:-_SEAL_SUM]
    said = data[-_SEAL_SUM:]
    if len(data) % _SEAL_BLOCK != _SEAL_SUM or hashlib.sha256(content).digest() != said:
        return data
    return content[: len(content) - int.from_bytes(content[-2:])]


def load(path: str, data: bytes) -> tuple[Meta, Store]:
    """Read a file; raises :class:`DamagedLogError` if it is damaged."""
    reader = Reader(path)
    reader.feed(data)
    return reader.finish()


def head(path: str, data: bytes) -> Meta:
    """The metadata of a snapshot file."""
    reader = Reader(path)
    start = len(MAGIC) + _RECORD.size
    length = _RECORD.unpack(data[start - _RECORD.size : start].ljust(_RECORD.size, b"\0"))[0]
    reader.feed(data[: start + length])
    if reader.meta is None:
        raise DamagedLogError(path, len(MAGIC), "the snapshot has no head")
    return reader.meta


class Reader:
    """Reads a snapshot that arrives in pieces of any size.

    ``path`` names it in a :class:`DamagedLogError`.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._rest = bytearray()
        self._offset = 0  # of the rest, in the file
        self._count = -1  # records so far; the head is not counted
        self.meta: Meta | None = None
        self._loader = Loader()
        self._ended = False
        self._is_compact = False

    def feed(self, data: bytes) -> None:
        """Read the next piece."""
        self._rest += data
        if not self._offset:
            if len(self._rest) < len(MAGIC):
                return
            self._is_compact = self._rest.startswith(COMPACT_MAGIC)
            if not self._is_compact and not self._rest.startswith(MAGIC):
                raise DamagedLogError(self._path, 0, "this is not a snapshot, or one of another version")
            self._skip(len(MAGIC))
        while self._rest:
            if self._ended:
                raise DamagedLogError(self._path, self._offset, "the snapshot's end does not fit")
            if len(self._rest) < _RECORD.size:
                return
            length, check = _RECORD.unpack_from(self._rest)
            if length > RECORD_BYTES_MAX:
                raise DamagedLogError(self._path, self._offset, "a record is damaged")
            if len(self._rest) < _RECORD.size + length:
                return
            body = bytes(memoryview(self._rest)[_RECORD.size : _RECORD.size + length])
            if zlib.crc32(body) != check:
                raise DamagedLogError(self._path, self._offset, "a record is damaged")
            self._take(body)
            self._skip(_RECORD.size + length)

    def _skip(self, count: int) -> None:
        del self._rest[:count]
        self._offset += count

    def _take(self, body: bytes) -> None:
        try:
            record: list[Any] = decode(body)
            if self.meta is None:
                if record[0] != "meta":
                    raise ValueError("the snapshot has no head")
                self.meta = Meta(record[1], record[2], Config.load(record[3]))
            elif record[0] == "end":
                if record[1] != self._count:
                    raise ValueError("the snapshot's end does not fit")
                self._ended = True
            else:
                self._loader.take(record)
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise DamagedLogError(self._path, self._offset, str(error)) from None
        self._count += 1

    def finish(self) -> tuple[Meta, Store]:
        """What the file holds, once all of it was fed."""
        if self._rest or not self._ended or self.meta is None:
            raise DamagedLogError(self._path, self._offset, "the snapshot ends early")
        try:
            store = self._loader.finish()
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise DamagedLogError(self._path, self._offset, str(error)) from None
        store.was_compact = self._is_compact
        return self.meta, store
