"""Keeps the compressed pieces of blobs on the disk, so that a rollout compresses an image only once.

The files have no names.  They disappear with the host process, and no other version of Argosy ever finds them.
"""

from __future__ import annotations

import os
import tempfile
import threading
import weakref
import zlib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from .space import Space

#: The most bytes that are kept, and the most blobs, each of which takes a file descriptor.
_BYTES_MAX = 2 * 1024**3
_BLOBS_MAX = 128
#: The least that a piece counts for, which limits the memory for the index.
_PIECE_BYTES_MIN = 16 * 1024
#: Seconds without use after which a blob makes room for another, and after which it is dropped in any case.
_IDLE_S = 60.0
_UNUSED_S = 3600.0


class _Extent(NamedTuple):
    position: int
    length: int
    checksum: int


class _Spool:
    """The compressed pieces of one blob.  Its file is closed when no thread uses it any more."""

    def __init__(self, folder: Path) -> None:
        with tempfile.TemporaryFile(dir=folder) as file:
            self.descriptor = os.dup(file.fileno())
        weakref.finalize(self, os.close, self.descriptor)
        self.extents: dict[int, _Extent] = {}  # by the offset in the blob
        self.size = 0
        self.used_at = 0.0


class CompressedPieces:
    """A cache that takes only space which is to spare.  Several threads may use it."""

    def __init__(self, folder: Path, space: Callable[[Path], Space], clock: Callable[[], float]) -> None:
        self._folder = folder
        self._space = space
        self._clock = clock
        self._lock = threading.Lock()
        self._spools: dict[str, _Spool] = {}

    def get(self, digest: str, offset: int) -> bytes | None:
        """A piece, unless it is missing or damaged."""
        with self._lock:
            spool = self._spools.get(digest)
            if spool is None or (extent := spool.extents.get(offset)) is None:
                return None
            spool.used_at = self._clock()
        with suppress(OSError):
            data = os.pread(spool.descriptor, extent.length, extent.position)
            if zlib.crc32(data) == extent.checksum:
                return data
        self.drop(digest)
        return None

    def put(self, digest: str, offset: int, data: bytes) -> None:
        """Keep a piece if there is room for it.  An error of the disk only loses the piece."""
        size = max(len(data), _PIECE_BYTES_MIN)
        with suppress(OSError):
            with self._lock:
                if not self._has_room(digest, size):
                    self._drop_idle(_IDLE_S)  # blobs in use stay, or a large image would displace itself
                if not self._has_room(digest, size):
                    return
                if (spool := self._spools.get(digest)) is None:
                    spool = self._spools[digest] = _Spool(self._folder)
                position = spool.size
                spool.size += size
                spool.used_at = self._clock()
            os.pwrite(spool.descriptor, data, position)
            os.fdatasync(spool.descriptor)  # many dirty pages would delay the syncs of the Raft log
            with self._lock:
                spool.extents[offset] = _Extent(position, len(data), zlib.crc32(data))

    def _has_room(self, digest: str, size: int) -> bool:
        if digest not in self._spools and len(self._spools) >= _BLOBS_MAX:
            return False
        used = sum(spool.size for spool in self._spools.values())
        return used + size <= min(_BYTES_MAX, -self._space(self._folder).shortage)

    def _drop_idle(self, seconds: float) -> None:
        now = self._clock()
        self._spools = {digest: spool for digest, spool in self._spools.items() if now - spool.used_at < seconds}

    def drop(self, digest: str) -> None:
        """Forget a blob."""
        with self._lock:
            self._spools.pop(digest, None)

    def trim(self, needed: int = 0) -> None:
        """Drop unused blobs; drop all if the disk would be short of space after ``needed`` more bytes."""
        with self._lock:
            self._drop_idle(_UNUSED_S)
            if self._spools and self._space(self._folder).shortage + needed > 0:
                self._spools = {}
