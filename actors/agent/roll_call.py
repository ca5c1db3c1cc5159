"""Finds out which voters answer at all, so that an agent which has a fence to beat never turns to a silent one.

A late renewal does not say who is at fault, because a follower that has forwarded it to a dead leader is as quiet as
that leader. The agent's last status does not say it either, since another voter may lead by now.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from kernel.turns import Turns


class RollCall:
    """Asks all voters at once, and remembers for a while which of them have not answered."""

    def __init__(self, turns: Turns, ask: Callable[[str, float], Awaitable[object | None]]) -> None:
        """``ask(voter, seconds)`` returns None if the voter does not answer in time."""
        self._turns = turns
        self._ask = ask
        self._silent: set[str] = set()
        self._until = 0.0

    @property
    def is_current(self) -> bool:
        """Whether the last roll call still counts."""
        return self._turns.now() < self._until

    def begin(self, voters: Iterable[str], seconds: float) -> None:
        """Ask the voters. Each counts as silent until it answers, but at most for so many seconds."""
        self._silent = set(voters)
        self._until = self._turns.now() + seconds
        for voter in sorted(self._silent):
            self._turns.start_task(self._call(voter, seconds, self._silent))

    def end(self) -> None:
        """Forget the result, because the trouble is over."""
        self._until = 0.0

    def answering(self, voters: Iterable[str]) -> list[str]:
        """Return those of some voters that are not known to be silent."""
        return [voter for voter in voters if not (self.is_current and voter in self._silent)]

    async def _call(self, voter: str, seconds: float, silent: set[str]) -> None:
        if await self._ask(voter, seconds) is not None:
            silent.discard(voter)
