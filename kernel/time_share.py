"""Paces work in the background, so that it neither holds the event loop nor falls behind when the loop is busy.

With one step after each pause, it would slow down just when the other work leaves it the most to do.
"""

from __future__ import annotations

from .turns import Turns

#: After a pause that has ended late, the work continues for this share of the delay, and at most for so many seconds.
SHARE = 0.5
SLICE_S_MAX = 0.02


class TimeShare:
    """The pace of one job, which takes short steps."""

    def __init__(self, turns: Turns, pause_s: float) -> None:
        self._turns = turns
        self._pause_s = pause_s
        self._began = self._until = 0.0

    @property
    def has_time(self) -> bool:
        """Whether another step may follow at once.  Not in simulated time, where no step would use it up."""
        return self._began < self._turns.now() < self._until

    async def pause(self) -> None:
        """Leave the loop to others."""
        due = self._turns.now() + self._pause_s
        await self._turns.sleep(self._pause_s)
        self._began = self._turns.now()
        self._until = self._began + min(SHARE * (self._began - due), SLICE_S_MAX)

    async def after_step(self) -> None:
        """Pause unless there is time for another step."""
        if not self.has_time:
            await self.pause()
