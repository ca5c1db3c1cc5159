"""The permission to start a unit: given once the store, under the lease that is held, says that it runs here."""

from __future__ import annotations

from typing import Any

from kernel.turns import Turns

from .messages import MayStart, Placement

#: Seconds until the machine's answer is no longer awaited.
ANSWER_S = 6.0
#: Seconds between two requests for permission to start.
ASK_AGAIN_S = 0.5


class Permission:
    """See the module docstring.  It is for one placement, and for every start under the same lease."""

    def __init__(self, turns: Turns, machine: Any) -> None:
        self.lease_held = False
        self.is_asked = False  # the machine was asked, and has not answered yet
        self._fence = 0  # of the placement that has the permission; 0 for none
        self._turns = turns
        self._machine = machine

    def follow_lease(self, is_held: bool) -> None:
        """The machine got its lease, or lost it."""
        self.lease_held = is_held
        if not is_held:
            self._fence = 0

    def covers(self, placement: Placement | None) -> bool:
        """Whether a placement has the permission."""
        return placement is not None and placement.fence == self._fence

    async def ask(self, placement: Placement, token_hash: str) -> None:
        """Have the machine store that the unit runs here."""
        self.is_asked = True
        question = MayStart(placement.unit, placement.fence, token_hash)
        try:
            is_allowed = await self._turns.ask(self._machine, question, ANSWER_S)
        except Exception:
            is_allowed = False  # there may be no quorum; it is asked again
        self.is_asked = False
        self._fence = placement.fence if is_allowed and self.lease_held else 0
