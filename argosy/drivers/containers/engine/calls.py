"""Calls to the engine from the event loop: each in a thread, and one change to a unit's containers at a time."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from kernel.util.backoff import Backoff

from ...machine.file_writes import FileWrites
from .client import Engine
from .events import EngineEvents

#: Calls, and pulls, that run concurrently; further ones wait.
CALLS_AT_ONCE = 8
PULLS_AT_ONCE = 3


class BackOff(Backoff):
    """Pauses between attempts to reach an engine that does not answer."""

    def __init__(self, first: float = 0.2, last: float = 5.0) -> None:
        super().__init__(first, last)

    async def pause(self) -> None:
        """Wait before the next attempt."""
        await asyncio.sleep(self.take())


class EngineCalls:
    """Limits the number of concurrent calls, and serialises the changes to each unit's containers."""

    #: seconds after which an engine that does not answer is reported, if nothing better is known
    patience_s = 20.0

    def __init__(self, engine: Engine, loop: asyncio.AbstractEventLoop) -> None:
        self.engine = engine
        self.loop = loop
        self.events = EngineEvents(engine, loop)
        self.file_writes = FileWrites(loop)
        self.pulls = asyncio.Semaphore(PULLS_AT_ONCE)
        #: Limits the programs that mark volumes when the host adopts all of its containers at once.
        self.marking = asyncio.Semaphore(CALLS_AT_ONCE)
        self._calls = asyncio.Semaphore(CALLS_AT_ONCE)
        self._locks: dict[str, asyncio.Lock] = {}
        self._in_flight: dict[str, set[asyncio.Future[Any]]] = {}

    @asynccontextmanager
    async def lock(self, unit: str) -> AsyncIterator[None]:
        """Keep other handles of the unit from changing its containers.

        Waits also for the calls of a handle that was closed: they cannot be cancelled.
        """
        async with self._locks.setdefault(unit, asyncio.Lock()):
            if in_flight := self._in_flight.get(unit):
                await asyncio.wait(set(in_flight))
            yield

    def call[T](self, unit: str, work: Callable[[], T]) -> asyncio.Future[T]:
        """Run a blocking call once the limit allows it; it continues if the caller is cancelled."""

        async def limited() -> T:
            async with self._calls:
                return await self.stream(work)

        return self._track(unit, self.loop.create_task(limited()))

    def call_long[T](self, unit: str, work: Callable[[], T]) -> asyncio.Future[T]:
        """As :meth:`call`, but outside the limit, so that it does not delay the calls of other units."""
        return self._track(unit, self.stream(work))

    def _track[T](self, unit: str, task: asyncio.Future[T]) -> asyncio.Future[T]:
        in_flight = self._in_flight.setdefault(unit, set())
        in_flight.add(task)
        task.add_done_callback(in_flight.discard)
        return asyncio.shield(task)

    def stream[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Run what may block for long in a thread of its own, which does not delay the exit of this process."""
        future: asyncio.Future[T] = self.loop.create_future()

        def settle(result: Any, error: BaseException | None) -> None:
            if future.done():
                return
            if error is not None:
                future.set_exception(error)
            else:
                future.set_result(result)

        def run() -> None:
            result = None
            failure = None
            try:
                result = work()
            except BaseException as error:
                failure = error
            try:
                self.loop.call_soon_threadsafe(settle, result, failure)
            except RuntimeError:
                pass  # the loop is closed, so nobody waits for the result

        threading.Thread(target=run, name="argosy-engine", daemon=True).start()
        return future

    def forget(self, unit: str) -> None:
        """The unit left this machine."""
        if not self._in_flight.get(unit):
            self._locks.pop(unit, None)
            self._in_flight.pop(unit, None)
