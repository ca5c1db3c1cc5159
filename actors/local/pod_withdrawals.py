"""Lets the units of a pod that leave together wait for each other's withdrawals: a request may need all of them."""

from __future__ import annotations

from kernel.turns import Turns

#: Seconds between two looks.  The first one waits too, so that units whose stop was ordered together have begun.
LOOK_S = 0.1


class PodWithdrawals:
    """The units of each pod on this machine that may still have requests."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._deadlines: dict[str, dict[str, float]] = {}  # by pod and unit

    def begin(self, pod: str, unit: str, seconds: float) -> None:
        """Note that a unit waits for its requests, for at most this long."""
        self._deadlines.setdefault(pod, {})[unit] = self._turns.now() + seconds

    async def finish(self, pod: str, unit: str) -> None:
        """Note that the requests of a unit have ended, and wait for those of the others."""
        self._deadlines.get(pod, {}).pop(unit, None)
        await self._turns.sleep(LOOK_S)
        while max(self._deadlines.get(pod, {}).values(), default=0.0) > self._turns.now():
            await self._turns.sleep(LOOK_S)
        self._deadlines.pop(pod, None)
