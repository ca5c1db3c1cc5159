"""The blobs of pushed images as ends of a transfer.  They are stored uncompressed, and compressed while they travel."""

from __future__ import annotations

import zlib
from collections.abc import Callable

from argosy_core.rules.images.port import Download, Images
from kernel.errors import CodedError, Failed
lazy from kernel.turns import Turns

from ..blobs.kinds import LAYER
from ..blobs.pieces import DAMAGED, Piece, Position

#: The size of the samples that show whether a piece is worth compressing, and their distance.
SAMPLE_BYTES = 4 * 1024
SAMPLE_STEP = 128 * 1024


def packed(name: str, offset: int, data: bytes, is_last: bool) -> Piece:
    """A piece, which is compressed if that makes it smaller."""
    return _piece(name, offset, data, is_last, _compressed(data))


def _compressed(data: bytes) -> bytes:
    """Empty unless compression makes the data smaller.  Compressed data would take the longest to try."""
    sample = b"".join(data[at : at + SAMPLE_BYTES] for at in range(0, len(data), SAMPLE_STEP))
    if len(zlib.compress(sample, 1)) < len(sample) * 0.95 and len(smaller := zlib.compress(data, 1)) < len(data):
        return smaller
    return b""


def _piece(name: str, offset: int, data: bytes, is_last: bool, smaller: bytes) -> Piece:
    if smaller:
        return Piece(name, offset, smaller, is_last, inflated=len(data))
    return Piece(name, offset, data, is_last)


def unpacked(piece: Piece) -> bytes:
    """The data of a piece; raises an error with the code ``DAMAGED``."""
    if not piece.inflated:
        return piece.data
    try:
        data = zlib.decompressobj().decompress(piece.data, LAYER.piece_bytes_max)
    except zlib.error:
        data = b""
    if len(data) != piece.inflated:
        raise CodedError(DAMAGED, f"a piece of {piece.name:.80} cannot be decompressed")
    return data


async def in_thread[T](turns: Turns, images: Images, work: Callable[[], T]) -> T:
    """The result of blocking work; an error of the disk is raised as :class:`Failed`."""
    try:
        result: T = await turns.outcome(lambda done: images.call(work, done))
    except OSError as error:
        raise Failed(f"the directory of images cannot be used: {error}") from None
    return result


class LayerStore:
    """This machine's blobs as a :class:`~actors.blobs.pieces.BlobStore`.  Writing needs the ticket of a claim."""

    def __init__(self, turns: Turns, images: Images, ticket: str = "", compresses: bool = True) -> None:
        self._turns = turns
        self._images = images
        self._ticket = ticket
        self._compresses = compresses

    def _piece_at(self, at: Position, data: bytes, is_last: bool) -> Piece:
        if not self._compresses:
            return Piece(at.name, at.offset, data, is_last)
        smaller = self._images.layers.compressed(at.name, at.offset, lambda: _compressed(data))
        return _piece(at.name, at.offset, data, is_last, smaller)

    async def read(self, positions: list[Position]) -> list[Piece]:
        """The pieces that this machine has."""

        def read() -> list[Piece]:
            found = ((at, self._images.layers.read(at.name, at.offset, LAYER.piece_bytes_max)) for at in positions)
            return [self._piece_at(at, *part) for at, part in found if part is not None]

        return await in_thread(self._turns, self._images, read)

    async def write(self, pieces: list[Piece]) -> None:
        """Store pieces; a blob that does not match its name is rejected as damaged."""

        def write() -> None:
            for piece in pieces:
                self._images.layers.write(self._ticket, piece.name, piece.offset, unpacked(piece), piece.is_last)

        await in_thread(self._turns, self._images, write)


class EngineSink:
    """A :class:`~actors.blobs.pieces.Sink` that passes one blob on to the engine, which verifies it."""

    def __init__(self, turns: Turns, images: Images, download: Download) -> None:
        self._turns = turns
        self._images = images
        self._download = download

    async def write(self, pieces: list[Piece]) -> None:
        """Wait until the engine can take more."""
        (piece,) = pieces
        try:
            data = await in_thread(self._turns, self._images, lambda: unpacked(piece)) if piece.inflated else piece.data
        except CodedError as error:  # a stream cannot begin again
            raise Failed(str(error)) from None
        await self._turns.outcome(lambda done: self._download.send(data, piece.is_last, done))
