"""The permission to start a unit: granted once the store records, under the current lease, that it runs here."""

from __future__ import annotations

from kernel.actor import Ref
from kernel.defects import report_if_defect
from kernel.turns import Turns

from .messages import MayStart, Placement

#: Seconds to wait for the machine's answer.  It outlasts an agent's wait for a slow voter, so a late claim counts.
ANSWER_S = 25.0
#: Seconds between two requests for permission to start.
ASK_AGAIN_S = 0.5


class Permission:
    """A permission covers one placement, and all its starts under the same lease."""

    def __init__(self, turns: Turns, machine: Ref) -> None:
        self.lease_held = False
        self.is_asked = False  # the machine was asked, and has not answered yet
        self._fence = 0  # of the placement that has the permission; 0 for none
        self._turns = turns
        self._machine = machine

    def follow_lease(self, is_held: bool) -> None:
        """Record whether the machine holds its lease; losing it revokes the permission."""
        self.lease_held = is_held
        if not is_held:
            self._fence = 0

    def holds_lease(self) -> bool:
        """Return whether the machine holds its lease."""
        return self.lease_held

    def covers(self, placement: Placement | None) -> bool:
        """Whether a placement has the permission."""
        return placement is not None and placement.fence == self._fence

    async def ask(self, placement: Placement, token_hash: str) -> None:
        """Have the machine store that the unit runs here."""
        self.is_asked = True
        request = MayStart(placement.local_name, placement.fence, token_hash)
        try:
            is_allowed = await self._turns.ask(self._machine, request, ANSWER_S)
        except Exception as error:
            report_if_defect(error)
            is_allowed = False  # there may be no quorum; the caller retries
        self.is_asked = False
        self._fence = placement.fence if is_allowed and self.lease_held else 0
