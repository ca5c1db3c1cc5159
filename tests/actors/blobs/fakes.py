"""Sources, a sink and an actor that answer at once, so that a transfer runs without an event loop."""

from __future__ import annotations

import hashlib
from collections.abc import Coroutine
from typing import Any

from actors.blobs.kinds import Kind
from actors.blobs.pieces import DAMAGED, Piece, Position
from kernel.errors import CodedError
from transport.errors import LinkLostError

#: Blobs of several pieces, named by their hash, like the layers of a container image.
LAYER = Kind("layer", batch=2, batch_max=2, piece_bytes_max=4, timeout_s=1.0)


def named(*contents: bytes) -> dict[str, bytes]:
    return {hashlib.sha256(content).hexdigest(): content for content in contents}


def finish(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """The result of a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("the coroutine waits for something")


class FakeTurns:
    """Records sleeps.  A reference is a function from a message to its answer."""

    def __init__(self) -> None:
        self.slept: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)

    async def ask(self, ref: Any, message: Any, timeout: float) -> Any:
        return ref(message)


class Holder:
    """A source that loses its link after ``answers`` requests."""

    def __init__(self, blobs: dict[str, bytes], answers: int = 1000, piece_bytes: int = 4) -> None:
        self.blobs = blobs
        self.requests: list[list[Position]] = []
        self._answers = answers
        self._piece_bytes = piece_bytes

    async def read(self, positions: list[Position]) -> list[Piece]:
        self.requests.append(positions)
        if len(self.requests) > self._answers:
            raise LinkLostError("no link")
        return [self._piece(position) for position in positions if position.name in self.blobs]

    def _piece(self, position: Position) -> Piece:
        content, end = self.blobs[position.name], position.offset + self._piece_bytes
        return Piece(position.name, position.offset, content[position.offset : end], is_last=end >= len(content))


class Receiver:
    """A sink that keeps a blob only if it matches its name."""

    def __init__(self) -> None:
        self.blobs: dict[str, bytes] = {}
        self._partial: dict[str, bytes] = {}

    async def write(self, pieces: list[Piece]) -> None:
        for piece in pieces:
            before = self._partial[piece.name] if piece.offset else b""
            assert len(before) == piece.offset
            self._partial[piece.name] = before + piece.data
            if piece.is_last:
                complete = named(self._partial.pop(piece.name))
                if piece.name not in complete:
                    raise CodedError(DAMAGED, "a blob does not match its hash")
                self.blobs |= complete
