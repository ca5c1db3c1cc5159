"""Tells when the engine may have skipped output of a container that is being followed.

Docker follows one file of its log.  At the end of that file it continues with the newest one, and says nothing about
the files that were written in between.  That shows as a jump in time while the reader is behind.
"""

from __future__ import annotations

from collections import deque

#: A jump is suspect if it lasts this long (microseconds), or if the container typically writes this many bytes in it.
JUMP_US = 1_000_000
JUMP_BYTES = 256 * 1024
#: Bytes that the engine stores for a line beside its time and text.
_OVERHEAD_BYTES = 40


class Pace:
    """The last lines of one stream; times are in microseconds."""

    def __init__(self) -> None:
        self._recent: deque[tuple[int, int]] = deque()  # time and size of each, up to JUMP_BYTES
        self._bytes = 0
        self._received = 0  # when the last one arrived

    def may_have_skipped(self, moment: int, size: int, now: int) -> bool:
        """Whether lines may be missing before this one, which was written at ``moment`` and is received ``now``."""
        is_suspect = False
        if moment <= self._received:  # it was there already when the last one arrived
            first = self._recent[0][0]
            last = self._recent[-1][0]
            jump = moment - last
            is_suspect = jump >= JUMP_US or jump * self._bytes >= JUMP_BYTES * max(last - first, 1000)
        self._received = now
        self._recent.append((moment, size + _OVERHEAD_BYTES))
        self._bytes += size + _OVERHEAD_BYTES
        while self._bytes > JUMP_BYTES and len(self._recent) > 1:
            self._bytes -= self._recent.popleft()[1]
        return is_suspect
