"""Shares a limited number of places among the resolver's clients, so that none can shut out another."""

from __future__ import annotations

import asyncio
from collections import Counter, OrderedDict
from typing import NamedTuple


class Asker(NamedTuple):
    """The source of a query.  One that belongs to no application has its address as its application."""

    address: str
    application: str


class Quota:
    """Counts the places in use.  Each address gets ``guaranteed`` of them even beyond the limits."""

    def __init__(self, total_max: int, application_max: int, guaranteed: int) -> None:
        self._total_max = total_max
        self._application_max = application_max
        self._guaranteed = guaranteed
        self._total = 0
        self._by_address = Counter[str]()
        self._by_application = Counter[str]()
        self._queues: dict[Asker, OrderedDict[asyncio.Future[None], None]] = {}

    def try_take(self, asker: Asker) -> bool:
        """Take a place if one is free."""
        is_full = self._total >= self._total_max or self._by_application[asker.application] >= self._application_max
        if is_full and self._by_address[asker.address] >= self._guaranteed:
            return False
        self._count(asker, 1)
        return True

    async def take(self, asker: Asker, seconds: float) -> bool:
        """Wait for a place, and return whether one became free in time."""
        if self.try_take(asker):
            return True
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._queues.setdefault(asker, OrderedDict())[turn] = None
        try:
            await asyncio.wait([turn], timeout=seconds)
        except asyncio.CancelledError:
            if turn.done():
                self.give_back(asker)
            raise
        finally:
            if not turn.done():
                del self._queues[asker][turn]
                if not self._queues[asker]:
                    del self._queues[asker]
        return turn.done()

    def give_back(self, asker: Asker) -> None:
        """Free a place.  The clients that wait for one take turns."""
        self._count(asker, -1)
        for waiting in list(self._queues):
            if self.try_take(waiting):
                queue = self._queues.pop(waiting)
                turn, _ = queue.popitem(last=False)
                turn.set_result(None)
                if queue:
                    self._queues[waiting] = queue

    def _count(self, asker: Asker, change: int) -> None:
        self._total += change
        for counts, key in ((self._by_address, asker.address), (self._by_application, asker.application)):
            counts[key] += change
            if not counts[key]:
                del counts[key]
