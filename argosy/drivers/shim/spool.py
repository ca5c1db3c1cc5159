"""Buffers a unit's output in shared memory, so that none is lost when the shim is killed."""

import mmap
import os
import struct

from .log import LINE_BYTES_MAX, READ_BYTES, Log

_USED = struct.Struct("I")
_HALF_BYTES = LINE_BYTES_MAX + READ_BYTES


class Spool:
    """Output that was read from the pipe but is not in the log yet, in memory that a shim and its guard share.

    Its two halves alternate.  Each holds an incomplete line followed by space for the next read, and is zero where it
    is unused.  So no byte is lost whenever the shim is killed, although the last lines may be logged twice.
    """

    def __init__(self) -> None:
        self.memory = mmap.mmap(-1, 16 + 2 * _HALF_BYTES)  # byte 0: the half in use; 1: has_shim_started

    @property
    def has_shim_started(self) -> bool:
        """Whether the shim got as far as its loop, so that there is something to take over."""
        return bool(self.memory[1])

    @has_shim_started.setter
    def has_shim_started(self, value: bool) -> None:
        self.memory[1] = int(value)

    def _half(self) -> tuple[int, int]:
        """Offset of the half in use, and length of the incomplete line in it."""
        half = self.memory[0]
        return 16 + half * _HALF_BYTES, _USED.unpack_from(self.memory, 8 + 4 * half)[0]

    def take(self, pipe: int, log: Log) -> bool:
        """Copy from a pipe into the log; False once all writers have closed it.

        Raises ``BlockingIOError`` if the pipe is empty.
        """
        at, used = self._half()
        with memoryview(self.memory) as view:
            count = os.readv(pipe, [view[at + used : at + used + READ_BYTES]])
        if count:
            log.feed(self.memory[at + used : at + used + count])
            self.keep(log.partial, used + count)
        return count > 0

    def keep(self, partial: bytes, filled: int = _HALF_BYTES) -> None:
        """Discard everything but the incomplete line; ``filled``: bytes of the half in use that must be zeroed."""
        at, _ = self._half()
        new = 1 - self.memory[0]
        target = 16 + new * _HALF_BYTES
        self.memory[target : target + len(partial)] = partial
        _USED.pack_into(self.memory, 8 + 4 * new, len(partial))
        self.memory[0] = new
        self.memory[at : at + filled] = bytes(filled)

    def unlogged(self) -> bytes:
        """Output that may be missing from the log."""
        at, used = self._half()
        return self.memory[at : at + used] + self.memory[at + used : at + _HALF_BYTES].rstrip(b"\0")
