"""Finds out until when this peer has stored every write.  A part of the Raft peer.

Contact with the leader does not show that, because a peer with a full disk keeps answering.  A read index does: it
covers all that was committed before it was asked for.
"""

from __future__ import annotations

from typing import Final

from kernel.ports.protocols import Clock, Completeness

from .reads import ANSWER_S_MAX, Reads
from .state import Replica

#: Seconds between two checks.
CHECK_S: Final = 2.0


class CompletenessCheck:
    """Asks for a read index from time to time, and notes that time once the log is on the disk up to that index."""

    def __init__(self, replica: Replica, reads: Reads, clock: Clock, result: Completeness) -> None:
        self._replica = replica
        self._reads = reads
        self._clock = clock
        self._result = result
        self._due = 0.0
        self._asked_at: float | None = None  # the Unix time at which the check that is under way began
        self._index: int | None = None  # its read index, once that is applied

    def tick(self, now: float) -> None:
        """Finish the check that is under way, or begin the next."""
        raft = self._replica.raft
        if self._asked_at is None:
            if raft.leader and now >= self._due:
                self._due = now + CHECK_S
                self._asked_at = self._clock.wall()
                self._reads.queue(self._applied, self._end, ANSWER_S_MAX)
        elif self._index is not None and raft.log.stable >= self._index:
            self._result.at = self._asked_at
            self._end()

    def _applied(self, index: int) -> None:
        self._index = index

    def _end(self, _: BaseException | None = None) -> None:
        self._asked_at = self._index = None
