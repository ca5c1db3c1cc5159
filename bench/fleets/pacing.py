"""Keeps hollow machines from starving each other.

A real machine has its own processor to renew its lease.  Hollow ones share one: if hundreds started their units at
once, a renewal would wait behind all of them, and leases would end.  So they take their placements in turn.
Likewise, the loss of one machine changes the services of all others at once, so they update their names in turn.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, ClassVar

from actors.machine import Machine
from actors.network.service_names import ServiceNames
from actors.replica.messages import Watched
from kernel.actor import handles
from kernel.dispatch import LoopDispatcher

#: Actors that may wait for the processor when another machine gets its turn.
WAITING_MAX = 50


class Pacer:
    """Calls actions in order, each when the dispatcher has little else to do."""

    def __init__(self, loop: asyncio.AbstractEventLoop, dispatcher: LoopDispatcher) -> None:
        self._loop = loop
        self._dispatcher = dispatcher
        self._actions: deque[Callable[[], Any]] = deque()
        #: The most actions in one iteration of the event loop.  One suffices if each brings hundreds of units.
        self.per_iteration = 1

    def add(self, action: Callable[[], Any]) -> None:
        """Call soon."""
        if not self._actions:
            self._loop.call_soon(self._next)
        self._actions.append(action)

    def _next(self) -> None:
        if len(self._dispatcher._ready) < WAITING_MAX:
            for _ in range(min(self.per_iteration, len(self._actions))):
                self._actions.popleft()()
        if self._actions:
            self._loop.call_soon(self._next)


class PacedMachine(Machine):
    """A machine that starts its units in turn with the others of its process."""

    pacer: ClassVar[Pacer]

    @handles(Watched)
    def _on_watched(self, message: Watched) -> None:
        self.pacer.add(partial(self.in_turn(super()._on_watched), message))


class PacedNames(ServiceNames):
    """The names of a machine, which it updates in turn with the others of its process."""

    pacer: ClassVar[Pacer]

    async def _apply(self) -> None:
        await self.outcome(lambda done: self.pacer.add(partial(done, None, None)))
        await super()._apply()
