"""Frames on a byte stream: a length of four bytes, then that many bytes.

The length is checked before anything is buffered for it.
"""

from __future__ import annotations

import struct
from typing import Final

from .codec import FrameError

#: Largest frame, in bytes; a value of 1.5 MiB in one entry fits several times.
FRAME_BYTES_MAX: Final = 16 * 1024 * 1024
_LENGTH: Final = struct.Struct(">I")


def frame(payload: bytes) -> bytes:
    """A payload ready to be sent."""
    if len(payload) > FRAME_BYTES_MAX:
        raise FrameError(f"frame_bytes_max: {FRAME_BYTES_MAX} bytes, this one has {len(payload)}")
    return _LENGTH.pack(len(payload)) + payload


class FrameReader:
    """Cuts a stream into payloads, however it is chopped."""

    def __init__(self, bytes_max: int = FRAME_BYTES_MAX, first_bytes_max: int | None = None) -> None:
        """``first_bytes_max``: a lower limit for the first frame, from an unknown peer."""
        self._buffer = bytearray()  # the beginning of a frame
        self._needed = 0  # bytes in it before it is looked at again
        self._bytes_max = bytes_max
        self._limit = first_bytes_max if first_bytes_max is not None else bytes_max

    def limit(self, bytes_max: int) -> None:
        """Accept no larger frames from now on."""
        self._bytes_max = self._limit = bytes_max
        self._needed = 0

    def feed(self, data: bytes) -> list[bytes]:
        """Payloads that are complete now; raises :class:`FrameError` on an illegal length."""
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._needed:
                return []
            data = bytes(self._buffer)
            self._buffer = bytearray()
        out: list[bytes] = []
        at = 0
        self._needed = 4
        while len(data) - at >= 4:
            length = data[at] << 24 | data[at + 1] << 16 | data[at + 2] << 8 | data[at + 3]
            if length > self._limit:
                raise FrameError(
                    f"frame_bytes_max: a frame of {length} bytes was announced, {self._limit} are accepted"
                )
            if len(data) - at - 4 < length:
                self._needed += length
                break
            out.append(data[at + 4 : at + 4 + length])
            at += 4 + length
            self._limit = self._bytes_max
        if at < len(data):
            self._buffer += data[at:]
        return out
