"""The blobs of a machine as a source or a sink, reached through its control actor."""

from __future__ import annotations

import msgspec

from kernel.turns import Turns

from ..operator.command import Command
from ..operator.verbs import blob
from .kinds import Kind
from .pieces import Piece, Position


class RemoteStore:
    """A :class:`~actors.blobs.pieces.BlobStore` whose methods are requests to a machine."""

    def __init__(self, turns: Turns, control: object, kind: Kind, ticket: str = "") -> None:
        """``control``: a reference to the control actor of another machine, or of this one."""
        self._turns = turns
        self._control = control
        self._kind = kind
        self._ticket = ticket

    async def read(self, positions: list[Position]) -> list[Piece]:
        """Read pieces."""
        answer = await self._ask(blob.READ_HERE(self._kind.name, positions, self._ticket))
        return msgspec.convert(answer, list[Piece], builtin_types=(bytes,))

    async def write(self, pieces: list[Piece]) -> None:
        """Write pieces."""
        await self._ask(blob.WRITE_HERE(self._kind.name, pieces, self._ticket))

    async def _ask(self, command: Command) -> object:
        return await self._turns.ask(self._control, command, self._kind.timeout_s)
