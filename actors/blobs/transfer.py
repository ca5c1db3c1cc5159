"""Copies blobs from the sources that hold them to a sink, one batch of pieces at a time.

A source that fails, or lacks a blob, is replaced by the next one, which continues at the same offset.  A source whose
data the sink rejects is not asked again in that run.  Nothing that was not requested reaches the sink.

A run never waits for a source to come back.  Whether and when to try again is up to the caller, which knows whether
the blobs are still wanted and which machines are alive.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass

from kernel.defects import report_if_defect
from kernel.errors import ArgosyError, code_of
from kernel.turns import Turns

from .kinds import Kind
from .pieces import DAMAGED, Piece, Position, Sink, Source

logger = logging.getLogger("argosy.blobs")


class Unavailable(ArgosyError):
    """No source delivered any piece of a batch."""

    code = "unavailable"

    def __init__(self, name: str, cause: Exception | None) -> None:
        """``cause``: the last error of a source; None if all of them answered that they lack the blobs."""
        super().__init__(f"{name} cannot be read: {cause}" if cause is not None else f"no machine has {name}")
        self.cause = cause


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a run is."""

    written_bytes: int
    blobs_left: int


#: Called after each batch is written.  It returns whether the run continues; an error that it raises ends the run, too.
Report = Callable[[Progress], Awaitable[bool]]


class Transfer:
    """Writes blobs of one kind to one sink.  It remembers between runs which source answered last."""

    def __init__(self, turns: Turns, kind: Kind, sink: Sink, first_source: int = 0) -> None:
        """``first_source`` should differ between machines, so that they do not all ask the same source."""
        self._turns = turns
        self._kind = kind
        self._sink = sink
        self._source = first_source  # an index, modulo the number of sources

    async def run(self, names: Iterable[str], sources: Sequence[Source], report: Report, rate: int = 0) -> None:
        """Copy blobs until all are complete, or ``report`` returns False.  ``rate``: bytes a second; 0 is no limit.

        Raises :class:`Unavailable`, and whatever the sink raises.  The sink's ``DAMAGED`` is raised only if no other
        source delivers.
        """
        pending = deque(Position(name) for name in dict.fromkeys(names))
        rejected: set[int] = set()  # indexes of the sources that sent damaged data
        written = 0
        damage: Exception | None = None
        while pending:
            batch = [pending.popleft() for _ in range(min(self._kind.batch, len(pending)))]
            try:
                pieces = await self._read(batch, sources, rejected)
            except Unavailable as error:
                raise damage or error from None
            try:
                await self._sink.write(pieces)
            except Exception as error:
                report_if_defect(error)
                if code_of(error) != DAMAGED:
                    raise
                logger.warning("a source sent damaged data of a %s: %s", self._kind.name, error)
                damage = error
                rejected.add(self._source % len(sources))
                pending.extendleft(Position(position.name) for position in reversed(batch))
                continue
            _requeue(pending, batch, pieces)
            size = sum(len(piece.data) for piece in pieces)
            written += size
            continues = await report(Progress(written, len(pending)))
            if rate:
                await self._turns.sleep(size / rate)
            if not continues:
                return

    async def _read(self, batch: list[Position], sources: Sequence[Source], rejected: set[int]) -> list[Piece]:
        """Pieces from the first source that has any of the batch; each source is asked at most once."""
        cause = None
        for _ in sources:
            index = self._source % len(sources)
            try:
                if index not in rejected and (pieces := self._requested(batch, await sources[index].read(batch))):
                    return pieces
            except Exception as error:
                report_if_defect(error)
                cause = error
            self._source += 1
        raise Unavailable(batch[0].name, cause)

    def _requested(self, batch: list[Position], answer: list[Piece]) -> list[Piece]:
        """The pieces of an answer that were requested and make progress, each once; raises if one is too large."""
        offered = {Position(piece.name, piece.offset): piece for piece in answer if piece.data or piece.is_last}
        pieces = [offered[position] for position in batch if position in offered]
        for piece in pieces:
            self._kind.check_size(piece.data)
        return pieces


def _requeue(pending: deque[Position], batch: list[Position], pieces: list[Piece]) -> None:
    """Blobs that have begun continue first, so that few are incomplete at a time; those the source lacks come last."""
    begun = [Position(piece.name, piece.end) for piece in pieces if not piece.is_last]
    pending.extendleft(reversed(begun))
    delivered = {piece.name for piece in pieces}
    pending.extend(position for position in batch if position.name not in delivered)
