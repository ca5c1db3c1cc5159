"""Keeps several requests to a distant source in flight, so that the round trip does not limit a transfer."""

from __future__ import annotations

from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from kernel.turns import Turns

from .pieces import Piece, Position, Source

#: The most pieces that are requested before they are needed.
_WINDOW_MAX = 4
#: The window grows while answers take a time between these. A quicker source is near. A slower one has a full link,
#: on which more pieces would only delay other transfers.
_NEAR_S = 0.02
_CONGESTED_S = 0.25


class ReadAhead:
    """Wraps a source that can be read at any offset. It expects each piece to be as large as the one before."""

    def __init__(self, turns: Turns, source: Source) -> None:
        self._turns = turns
        self._source = source
        self._window = 0
        self._requested: dict[Position, Promise] = {}

    async def read(self, positions: list[Position]) -> list[Piece]:
        """Return the pieces at these positions, and request those that follow a single one."""
        requested = self._requested
        self._requested = {}
        answer: list[Piece] | Exception
        if len(positions) == 1 and positions[0] in requested:
            answer = await requested[positions[0]]
        else:
            answer = await self._timed_read(positions)
        if isinstance(answer, Exception):
            raise answer
        if len(answer) == 1 and not answer[0].is_last:
            self._request_after(answer[0], requested)
        return answer

    def _request_after(self, piece: Piece, requested: dict[Position, Promise]) -> None:
        for step in range(_WINDOW_MAX):
            position = Position(piece.name, piece.end + step * (piece.end - piece.offset))
            if position in requested:
                self._requested[position] = requested[position]
            elif step < self._window:
                self._requested[position] = Promise()
                self._turns.start_task(self._fetch(position, self._requested[position]))

    async def _fetch(self, position: Position, promise: Promise) -> None:
        promise.reply(await self._timed_read([position]))

    async def _timed_read(self, positions: list[Position]) -> list[Piece] | Exception:
        began = self._turns.now()
        try:
            pieces = await self._source.read(positions)
        except Exception as error:  # It matters only if the piece is needed.
            report_if_defect(error)
            return error
        if _NEAR_S < self._turns.now() - began < _CONGESTED_S:
            self._window = min(self._window + 1, _WINDOW_MAX)
        else:
            self._window //= 2
        return pieces
