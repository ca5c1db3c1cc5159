"""The verbs with which hosts transfer blobs, the same for all kinds (``actors/blobs/``)."""

from __future__ import annotations

from ...blobs.pieces import Piece, Position
from ..arguments import Arguments
from ..verb import Verb


class ReadArguments(Arguments, frozen=True):
    """Read one piece at each position.  ``ticket`` authorizes the request, for kinds that require one."""

    kind: str
    positions: list[Position]
    ticket: str = ""


class WriteArguments(Arguments, frozen=True):
    """Write pieces.  ``ticket`` authorizes the request, for kinds that require one."""

    kind: str
    pieces: list[Piece]
    ticket: str = ""


READ_HERE = Verb("host.read-blobs", ReadArguments)
WRITE_HERE = Verb("host.write-blobs", WriteArguments)
