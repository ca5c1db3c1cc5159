"""Lets the reads of many agents begin together, so that the leader confirms one read index for all of them."""

from __future__ import annotations

from kernel.mailbox import Promise
from kernel.turns import Turns


class ReadRounds:
    """A read after a quiet time begins at once. Those that follow it wait for the end of an interval."""

    def __init__(self, turns: Turns, interval_s: float) -> None:
        self._turns = turns
        self._interval_s = interval_s
        self._next_at = 0.0
        self._waiting: list[Promise] = []

    async def join(self) -> None:
        """Wait for the next round."""
        if not self._waiting:
            self._turns.after(max(0.0, self._next_at - self._turns.now()), self._begin)
        admission = Promise()
        self._waiting.append(admission)
        await admission

    def _begin(self) -> None:
        self._next_at = self._turns.now() + self._interval_s
        waiting = self._waiting
        self._waiting = []
        for admission in waiting:
            admission.reply()
