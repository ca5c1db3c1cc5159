"""Cuts files into the chunks of a release.

A change in a compressed file system shifts everything after it.  Such a file is therefore cut where its compressed
blocks begin, so that unchanged blocks give the same chunks at any offset.  Other files are cut at fixed offsets.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from argosy_core.rules.updates.release import CHUNK_BYTES, Extent

#: The first bytes of a squashfs, and of each block that zstd has compressed (RFC 8878).
SQUASHFS = b"hsqs"
_ZSTD_FRAME = b"\x28\xb5\x2f\xfd"


def cut(path: Path) -> Iterator[bytes]:
    """The chunks of a file or a block device."""
    with open(path, "rb") as file:
        data = file.read(CHUNK_BYTES)
        is_squashfs = data.startswith(SQUASHFS)
        while data:
            block = data.find(_ZSTD_FRAME, 1) if is_squashfs else -1
            size = block if block > 0 else len(data)
            yield data[:size]
            data = data[size:] + file.read(size)


def read(path: Path, extent: Extent) -> bytes:
    """One chunk of a file, not verified; empty if it cannot be read."""
    try:
        with open(path, "rb") as file:
            file.seek(extent.offset)
            return file.read(extent.size)
    except OSError:
        return b""
