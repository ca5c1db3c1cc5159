"""Ends the streams that require a leader (the metadata ``hasleader``) when this member has none.

A member that is cut off delivers no events.  Its clients learn that they must go to another one.
"""

from __future__ import annotations

from collections.abc import Callable

from . import convert
from .exchange import Exchange

#: Seconds between two checks, and the checks in a row without a leader after which streams end.  An election takes
#: less time, and must not cost a client its streams.
CHECK_S = 0.5
CHECKS_MAX = 6


class LeaderlessStreams:
    """The open streams that require a leader.  It has a timer only while there are any."""

    def __init__(self, after: Callable[[float, Callable[[], None]], object], has_leader: Callable[[], bool]) -> None:
        """``after(seconds, action)``: sets a timer."""
        self._after = after
        self._has_leader = has_leader
        self._streams: list[Exchange] = []
        self._failed_checks = 0

    def add(self, stream: Exchange) -> None:
        """Follow a stream, which begins while there is a leader."""
        if not self._streams:
            self._after(CHECK_S, self._check)
        self._failed_checks = 0
        self._streams.append(stream)

    def _check(self) -> None:
        self._failed_checks = 0 if self._has_leader() else self._failed_checks + 1
        streams = [stream for stream in self._streams if not stream.done]
        self._streams = []
        if self._failed_checks >= CHECKS_MAX:
            error = convert.refusal("no_leader")
            for stream in streams:
                stream.cancel(error.grpc, str(error))
        elif streams:
            self._streams = streams
            self._after(CHECK_S, self._check)
