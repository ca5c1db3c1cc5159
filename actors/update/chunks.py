"""The chunks of releases on this machine, as a store of blobs."""

from __future__ import annotations

from collections.abc import Callable

from kernel.errors import BadRequest
from kernel.ports.protocols import Slots
from kernel.turns import Turns

from ..blobs.pieces import Piece, Position


async def in_slots[T](turns: Turns, slots: Slots, work: Callable[[], T]) -> T:
    """Run blocking work on the thread of the slots, and return its result."""
    result: T = await turns.outcome(lambda done: slots.call(work, done))
    return result


class ChunkStore:
    """A :class:`~actors.blobs.pieces.BlobStore` in which each blob is a single piece, named by its SHA-256."""

    def __init__(self, turns: Turns, slots: Slots) -> None:
        self._turns = turns
        self._slots = slots

    async def read(self, positions: list[Position]) -> list[Piece]:
        """The chunks that this machine has; raises :class:`BadRequest` for a name that is not a hash."""

        def read() -> list[Piece]:
            found = {one.name: self._slots.chunks.get(one.name) for one in positions if not one.offset}
            return [Piece(name, 0, data, is_last=True) for name, data in found.items() if data is not None]

        try:
            return await in_slots(self._turns, self._slots, read)
        except ValueError as error:
            raise BadRequest(str(error)) from None

    async def write(self, pieces: list[Piece]) -> None:
        """Store chunks; one that does not match its name is rejected as damaged."""

        def write() -> None:
            for piece in pieces:
                self._slots.chunks.put(piece.name, piece.data)

        await in_slots(self._turns, self._slots, write)
