"""Work of clients that ask for more than fits into one turn of the event loop.

In each turn it gets about as much time as all other work took in the turn before.  So however much there is, and
however many clients cause it, the others keep half of their speed, and it is not starved either.  The other work is
measured in CPU time: a host that had to wait for the processor owes the backlog nothing for that.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from time import monotonic, thread_time
from typing import Final

logger = logging.getLogger("argosy.http")

#: The least and the most seconds that the backlog gets in one turn.
SLICE_S_MIN: Final = 0.0003
SLICE_S_MAX: Final = 0.002


class Backlog:
    """Steps take turns.  A step works until :meth:`deadline`, and adds itself again if there is more."""

    def __init__(self) -> None:
        self._steps: deque[Callable[[], None]] = deque()
        self._is_due = False
        self._ended_at = 0.0  # the last slice, in CPU time
        self._until = 0.0  # 0 between slices

    def add(self, step: Callable[[], None]) -> None:
        """Run a step in a later turn."""
        self._steps.append(step)
        if not self._is_due:
            self._is_due, self._ended_at = True, thread_time()
            asyncio.get_running_loop().call_soon(self._run)

    def deadline(self) -> float:
        """Until when the caller may work, by ``time.monotonic``; also for work that is not in the backlog yet."""
        return self._until or monotonic() + SLICE_S_MIN

    def _run(self) -> None:
        self._until = monotonic() + min(max(thread_time() - self._ended_at, SLICE_S_MIN), SLICE_S_MAX)
        for _ in range(len(self._steps)):
            step = self._steps.popleft()
            try:
                step()
            except Exception:
                logger.exception("the work for a client failed")
            if monotonic() >= self._until:
                break
        self._until, self._ended_at, self._is_due = 0.0, thread_time(), bool(self._steps)
        if self._is_due:
            asyncio.get_running_loop().call_soon(self._run)
