"""Calls to the engine from the event loop: each in a thread, and one change to a unit's containers at a time."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, TypeVar

from .engine import Engine

T = TypeVar("T")
#: Calls, and pulls, that run at once; more wait for their turn.
CALLS_AT_ONCE = 8
PULLS_AT_ONCE = 3


class BackOff:
    """Pauses between attempts to reach an engine that does not answer; each is twice as long as the one before."""

    def __init__(self, first: float = 0.2, last: float = 5.0) -> None:
        self._first, self._last = first, last
        self._next = first

    async def pause(self) -> None:
        """Wait before the next attempt."""
        pause, self._next = self._next, min(self._next * 2, self._last)
        await asyncio.sleep(pause)

    def reset(self) -> None:
        """The engine answered."""
        self._next = self._first


class EngineCalls:
    """See the module docstring."""

    #: seconds after which an engine that does not answer is reported, if nothing better is known
    patience_s = 20.0

    def __init__(self, engine: Engine, loop: asyncio.AbstractEventLoop) -> None:
        self.engine = engine
        self.loop = loop
        self.pulls = asyncio.Semaphore(PULLS_AT_ONCE)
        self._calls = asyncio.Semaphore(CALLS_AT_ONCE)
        self._turns: dict[str, asyncio.Lock] = {}
        self._under_way: dict[str, set[asyncio.Future[Any]]] = {}

    @asynccontextmanager
    async def turn(self, unit: str) -> AsyncIterator[None]:
        """Keep other handles of the unit from changing its containers.

        Waits also for the calls of a handle that was closed: they cannot be taken back.
        """
        async with self._turns.setdefault(unit, asyncio.Lock()):
            if under_way := self._under_way.get(unit):
                await asyncio.wait(set(under_way))
            yield

    def call(self, unit: str, work: Callable[[], T]) -> asyncio.Future[T]:
        """Run a blocking call when there is room for one more; it goes on if the caller is cancelled."""

        async def when_there_is_room() -> T:
            async with self._calls:
                return await self.stream(work)

        task = self.loop.create_task(when_there_is_room())
        under_way = self._under_way.setdefault(unit, set())
        under_way.add(task)
        task.add_done_callback(under_way.discard)
        return asyncio.shield(task)

    def stream(self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Run what may block for long in a thread of its own, which does not hold up the end of this process."""
        future: asyncio.Future[T] = self.loop.create_future()

        def settle(result: Any, error: BaseException | None) -> None:
            if future.done():
                return
            if error is not None:
                future.set_exception(error)
            else:
                future.set_result(result)

        def run() -> None:
            result, failure = None, None
            try:
                result = work()
            except BaseException as error:
                failure = error
            try:
                self.loop.call_soon_threadsafe(settle, result, failure)
            except RuntimeError:
                pass  # the loop is closed, and with it whoever asked

        threading.Thread(target=run, name="argosy-engine", daemon=True).start()
        return future

    def forget(self, unit: str) -> None:
        """The unit left this machine."""
        if not self._under_way.get(unit):
            self._turns.pop(unit, None)
            self._under_way.pop(unit, None)
