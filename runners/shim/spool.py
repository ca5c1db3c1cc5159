"""Buffers a unit's output in shared memory, so that none is lost when the shim is killed."""

import mmap
import os
import struct

from .log import LINE_BYTES_MAX, READ_BYTES, Log

_USED = struct.Struct("I")
_HALF_BYTES = LINE_BYTES_MAX + READ_BYTES


class Spool:
    """Output that was taken from its pipe and is not in the log yet, in memory that a shim and its guard share.

    Two halves in turn, each the beginning of a line and room for what is read after it, zero where nothing is; so
    whenever the shim is killed, no byte is lost (the last lines may be in the log twice).
    """

    def __init__(self) -> None:
        self.memory = mmap.mmap(-1, 16 + 2 * _HALF_BYTES)  # byte 0: the half in use; 1: whether the shim had begun

    @property
    def begun(self) -> bool:
        """Whether there is something to read."""
        return bool(self.memory[1])

    @begun.setter
    def begun(self, value: bool) -> None:
        self.memory[1] = int(value)

    def _half(self) -> tuple[int, int]:
        """(where the half in use begins, bytes of the line in it)."""
        half = self.memory[0]
        return 16 + half * _HALF_BYTES, _USED.unpack_from(self.memory, 8 + 4 * half)[0]

    def take(self, pipe: int, log: Log) -> bool:
        """Copy from a pipe into the log; False once all writers have closed it.

        Raises ``BlockingIOError`` if nothing waits.
        """
        at, used = self._half()
        with memoryview(self.memory) as view:
            count = os.readv(pipe, [view[at + used : at + used + READ_BYTES]])
        if count:
            log.feed(self.memory[at + used : at + used + count])
            self.keep(log.partial, used + count)
        return count > 0

    def keep(self, partial: bytes, filled: int = _HALF_BYTES) -> None:
        """All is in the log but the beginning of a line; ``filled``: bytes of the half in use that are not zero."""
        at, _ = self._half()
        new = 1 - self.memory[0]
        there = 16 + new * _HALF_BYTES
        self.memory[there : there + len(partial)] = partial
        _USED.pack_into(self.memory, 8 + 4 * new, len(partial))
        self.memory[0] = new
        self.memory[at : at + filled] = bytes(filled)

    def left(self) -> bytes:
        """What may not be in the log."""
        at, used = self._half()
        return self.memory[at : at + used] + self.memory[at + used : at + _HALF_BYTES].rstrip(b"\0")
