"""Limits the number of agents to which a machine sends pieces at a time.

After a failover, hundreds may ask at once. Their pieces would fill the holder's memory, and their connections would
crowd out those that carry Raft and the renewals of leases.
"""

from __future__ import annotations

from collections import deque

from kernel.errors import Failed
from kernel.mailbox import Promise
from kernel.ports.protocols import Net
from kernel.turns import Turns

#: The most links that are busy with pieces, together with the requests whose pieces are being read.
SENDS_MAX = 32
#: Seconds between two looks at the links while requests are waiting.
_LOOK_S = 0.02


class Admission:
    """Admits requests for pieces in the order of their arrival."""

    def __init__(self, turns: Turns, net: Net) -> None:
        self._turns = turns
        self._net = net
        self._reading = 0
        self._waiting: deque[tuple[Promise, float]] = deque()

    async def enter(self, patience_s: float) -> None:
        """Wait for a free place. Raise :class:`Failed` if none comes in time."""
        if self._waiting or not self._has_room():
            if not self._waiting:
                self._turns.after(_LOOK_S, self._admit)
            admission = Promise()
            self._waiting.append((admission, self._turns.now() + patience_s))
            await admission
        else:
            self._reading += 1

    def leave(self) -> None:
        """Note that the pieces have been read. From now on, their link counts instead."""
        self._reading -= 1

    def _has_room(self) -> bool:
        return self._reading + self._net.busy_bulk_links() < SENDS_MAX

    def _admit(self) -> None:
        while self._waiting:
            admission, deadline = self._waiting[0]
            if self._turns.now() >= deadline:
                admission.fail(Failed(f"sends_max: the machine is busy sending to {SENDS_MAX} others; try again later"))
            elif self._has_room():
                self._reading += 1
                self._turns.after(0.0, admission.reply)
            else:
                self._turns.after(_LOOK_S, self._admit)
                return
            self._waiting.popleft()
