"""The pieces in which blobs travel, and the two ends of a transfer, which each kind of blobs implements."""

from __future__ import annotations

from typing import Annotated, Protocol

from msgspec import Meta, Struct

#: The code of the error with which a sink rejects data that fails its integrity check.
DAMAGED = "damaged"

Offset = Annotated[int, Meta(ge=0)]


class Position(Struct, frozen=True):
    """Where the next piece of a blob begins, in bytes."""

    name: str
    offset: Offset = 0


class Piece(Struct, frozen=True, omit_defaults=True):
    """A part of a blob.  Only the last piece may be empty."""

    name: str
    offset: Offset
    data: bytes
    is_last: bool
    inflated: Offset = 0  # if not 0, ``data`` is compressed with zlib, and stands for this many bytes

    @property
    def end(self) -> int:
        """The offset of the next piece."""
        return self.offset + (self.inflated or len(self.data))


class Source(Protocol):
    """Something that holds blobs."""

    async def read(self, positions: list[Position]) -> list[Piece]:
        """The piece at each position, in a size that the source chooses; blobs that it lacks are left out."""


class Sink(Protocol):
    """Something that receives blobs."""

    async def write(self, pieces: list[Piece]) -> None:
        """Store pieces.  The pieces of a blob arrive in order, and one at offset 0 begins the blob again.

        A sink verifies a blob before it makes it visible, and raises an error with the code ``DAMAGED`` if that fails.
        """


class BlobStore(Source, Sink, Protocol):
    """The blobs of one kind on one machine."""
