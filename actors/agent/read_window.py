"""Limits the reads that an agent of a large fleet has in flight.

A machine that takes over a hundred containers reads hundreds of ranges.  With a window, it sends the next read only
when the voter has finished an earlier one, so the voter's queue grows with its agents, and not with their containers.
"""

from __future__ import annotations

from collections import deque

from kernel.mailbox import Promise
from kernel.turns import Turns

from ..replica.messages import NO_LEADER, ReplicaError

#: Reads that may be in flight.  With more, agents would repeat them faster than a busy voter can answer.
_READS_MAX = 8


class ReadWindow:
    """Admits reads in the order of their arrival."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._in_flight = 0
        self._waiting: deque[tuple[Promise, float]] = deque()

    async def enter(self, deadline: float) -> None:
        """Wait for a free place.  Raises :class:`ReplicaError` if it comes only after the deadline."""
        if self._in_flight < _READS_MAX:
            self._in_flight += 1
            return
        admission = Promise()
        self._waiting.append((admission, deadline))
        await admission

    def leave(self) -> None:
        """Give the place to the next read that somebody still waits for."""
        while self._waiting:
            admission, deadline = self._waiting.popleft()
            if self._turns.now() < deadline:
                self._turns.after(0.0, admission.reply)
                return
            admission.fail(ReplicaError(NO_LEADER, "the voters have not answered the earlier reads of this machine"))
        self._in_flight -= 1
