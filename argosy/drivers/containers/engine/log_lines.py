"""Puts the lines of a container's output together from the pieces in which the engine sends them.  Pure.

Each piece begins with a time and a space. Only a full piece without a newline is continued, because the driver
``local`` also leaves out the newline of a long line's last piece.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from enum import Enum

#: The longest line that stays whole, in bytes.  The rest becomes further lines with the same time.
LINE_BYTES_MAX = 1024 * 1024
#: The bytes of a full piece.  One has more if the engine has replaced invalid UTF-8 in it.
PIECE_BYTES = 16 * 1024
_STAMP = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z ")
_STAMP_BYTES = len(b"2026-01-01T12:00:00.000000000Z ")


class ErrorFrame(bytes):
    """A frame of standard error."""

    __slots__ = ()


class _Stream(Enum):
    OUTPUT = 1
    ERROR = 2
    TERMINAL = 3


def whole_lines(frames: Iterable[bytes], has_ended: bool) -> Iterator[tuple[bytes, bytes]]:
    """Yield the time and the text of each line, when its end arrives.  The time is that of its first piece.

    An unfinished line is left to a later read, unless the container ``has_ended``.
    """
    begun: dict[_Stream, tuple[bytes, bytearray]] = {}
    for stream, piece in _pieces(frames, has_ended):
        stamp, _, text = piece.partition(b" ")
        is_continued = len(text) >= PIECE_BYTES and not text.endswith(b"\n")
        text = text.removesuffix(b"\n")
        if is_continued or stream in begun:
            stamp, line = begun.setdefault(stream, (stamp, bytearray()))
            line += text
            if len(line) > LINE_BYTES_MAX:
                yield stamp, bytes(line[:LINE_BYTES_MAX])
                del line[:LINE_BYTES_MAX]
            if is_continued:
                continue
            text = bytes(line)
            del begun[stream]
        yield stamp, text.removesuffix(b"\r") if stream is _Stream.TERMINAL else text
    if has_ended:
        yield from ((stamp, bytes(line)) for stamp, line in begun.values())


def _pieces(frames: Iterable[bytes], has_ended: bool) -> Iterator[tuple[_Stream, bytes]]:
    """The output of a container with a terminal has no frames: the library hands it over byte by byte.

    There a piece ends with a newline, or where the time of the next one follows a part of a long line.
    """
    piece = bytearray()
    follows_full_piece = False
    for frame in frames:
        if len(frame) > 1:
            yield _Stream.ERROR if isinstance(frame, ErrorFrame) else _Stream.OUTPUT, frame
            continue
        piece += frame
        if frame == b"\n":
            yield _Stream.TERMINAL, bytes(piece)
            piece.clear()
            follows_full_piece = False
        elif frame == b" " and (end := len(piece) - _STAMP_BYTES) > 0:
            is_full = end >= _STAMP_BYTES + PIECE_BYTES
            if (is_full or (follows_full_piece and piece[end - 1] == ord("\r"))) and _STAMP.match(piece, end):
                yield _Stream.TERMINAL, bytes(piece[:end])
                del piece[:end]
                follows_full_piece = is_full
        if len(piece) > LINE_BYTES_MAX:  # This engine does not divide lines.
            yield _Stream.TERMINAL, bytes(piece)
            del piece[piece.find(b" ") + 1 :]
    if piece and has_ended:
        yield _Stream.TERMINAL, bytes(piece)
