"""Watches a running container: its output, its health, and its end."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

from fleet.service import Exit

from .engine import ContainerState, EngineUnavailable, Missing
from .engine_calls import BackOff, EngineCalls
from .engine_log import Tail
from .record import REMOVED, RunningContainer

#: Seconds between two polls of a container whose output is followed, and of one with a health check.
POLL_S = 10.0
HEALTH_POLL_S = 1.0
#: The fewest seconds between two polls while the check runs that may make a new container healthy.
CHECK_POLL_S = 0.05
#: Seconds that the last output of an ended container is waited for, and how often while more of it arrives.
LOG_DRAIN_S_MAX = 5.0
LOG_DRAIN_WAITS_MAX = 6
#: Seconds between the end of the output and the first poll whether the container has ended.
END_PAUSE_S = 0.05


def health_pause(check_due: float, now: float) -> float:
    """Seconds until the next poll: just after a new container's check is due, and less often the longer that runs."""
    late = now - check_due
    return min(HEALTH_POLL_S, CHECK_POLL_S + (late / 4 if late > 0 else -late))


async def drain(calls: EngineCalls, tail: Tail, following: asyncio.Future[bool] | None = None) -> None:
    """Copy the last output of a container that ended.  ``following`` copies it already."""
    if following is not None:
        await asyncio.wait({following}, timeout=LOG_DRAIN_S_MAX)
        tail.stop()
    rest = calls.stream(lambda: tail.read(follow=False))
    await _wait_for_read(tail, rest)
    if not rest.done() or rest.exception() is not None or not rest.result():
        tail.stop()
        tail.note("the last lines of the container may be missing: the engine did not send them")


async def _wait_for_read(tail: Tail, reading: asyncio.Future[bool]) -> None:
    """Wait until a read has ended, or makes no progress."""
    for _ in range(LOG_DRAIN_WAITS_MAX):
        before = tail.frames
        await asyncio.wait({reading}, timeout=2 * LOG_DRAIN_S_MAX)  # the engine first searches its log
        if reading.done() or tail.frames == before:
            return


class ContainerWatch:
    """``on_health(status, detail)`` is called when the engine's health check has another result."""

    def __init__(
        self,
        calls: EngineCalls,
        unit: str,
        container: RunningContainer,
        tail: Tail,
        on_health: Callable[[str, str], None],
    ) -> None:
        self._calls = calls
        self._unit = unit
        self._container = container
        self._tail = tail
        self._on_health = on_health
        self._health = ("", "")
        self._woken = asyncio.Event()

    def wake(self) -> None:
        """Poll now: the container was sent a signal."""
        self._woken.set()

    async def until_end(self, seen: ContainerState) -> Exit:
        """How the container ended; ``REMOVED`` if the engine does not know it any more.

        Raises ``EngineUnavailable`` when its process is gone and the engine stays silent.
        """
        following: asyncio.Future[bool] | None = None
        back_off = BackOff(END_PAUSE_S)
        silent_since = 0.0
        while True:
            if following is None and self._tail.readable:
                following = self._calls.stream(lambda: self._tail.read(follow=True))
            is_polled = seen.health or not self._tail.readable
            await self._wait(following, health_pause(seen.check_due, time.time()) if is_polled else POLL_S)
            if following is not None and following.done():
                following.exception()
                following = None
            try:
                seen = await self._calls.call(self._unit, lambda: self._calls.engine.inspect(self._container.id))
            except EngineUnavailable:
                silent_since = silent_since or time.monotonic()
                if self._container.is_gone and time.monotonic() - silent_since > self._calls.patience_s:
                    raise
            except Missing:
                return REMOVED
            else:
                silent_since = 0.0
                if not seen.running:
                    await drain(self._calls, self._tail, following)
                    return seen.end()
                self.report_health(seen)
                if following is not None or not self._tail.readable:
                    back_off.reset()
                    continue
            await back_off.pause()

    def report_health(self, seen: ContainerState) -> None:
        """Pass on the container's health if it has changed."""
        found = (seen.health, seen.health_detail)
        if seen.health and found != self._health:
            self._health = found
            self._on_health(*found)

    async def _wait(self, following: asyncio.Future[bool] | None, seconds: float) -> None:
        """Wait until the output ends, the container was sent a signal, or it is time for a poll."""
        woken = asyncio.ensure_future(self._woken.wait())
        waited: set[asyncio.Future[Any]] = {woken} if following is None else {woken, following}
        try:
            await asyncio.wait(waited, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        finally:
            woken.cancel()
            self._woken.clear()
