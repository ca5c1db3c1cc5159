"""Watches a running container: copies its output, reports changes of its health, and detects its exit."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

from argosy_core.rules.service import Exit

from ..machine.processes import has_ended
from .engine.calls import BackOff, EngineCalls
from .engine.client import ContainerState, EngineUnavailable, Missing
from .engine.log import Tail
from .quiet_output import QuietOutput
from .record import REMOVED, RunningContainer

#: The seconds between two polls of a container whose output is followed. The end of the output reveals an exit sooner.
#: Such a poll asks the kernel, and the engine only if that may have news or has not answered the last request.
POLL_S = 10.0
#: The seconds by which a timer may be early for that poll.
_EARLY_S = 0.01
#: The maximum seconds between two polls of a container whose health may change, or whose output cannot be followed.
HEALTH_POLL_S = 1.0
#: The minimum seconds between two polls while a new container's first health check is running.
CHECK_POLL_S = 0.05
#: The seconds within which most health checks end. It must not exceed ``HEALTH_POLL_S``.
_USUAL_CHECK_S = 0.5
#: The seconds to wait for the last output of a container that has exited.
LOG_DRAIN_S_MAX = 5.0
#: How often that wait is repeated while more output keeps arriving.
LOG_DRAIN_WAITS_MAX = 6
#: The seconds of the first pause before polling again, after the output has ended but the container has not.
END_PAUSE_S = 0.05
#: The status that replaces "unhealthy" if a pause is the only reason for it.
PAUSED = "paused"


def health_pause(check_due: float, now: float) -> float:
    """Return the seconds until the next poll of a container's health.

    The poll is timed for just after a new container's check is due, so that it is seen to be healthy without delay. The
    longer the check is overdue, the less often it is polled.
    """
    overdue_s = now - check_due
    delay_s = overdue_s / 4 if overdue_s > 0 else -overdue_s
    return min(HEALTH_POLL_S, CHECK_POLL_S + delay_s)


def poll_pause(seen: ContainerState, now: float) -> float:
    """Return the seconds until the next poll of a container whose output is followed.

    After the first verdict, its health changes only with the next check, or with an event of the engine. Until then,
    the engine may check more often than the interval says. A result from the future means that the clock was set back,
    so it predicts nothing.
    """
    if not seen.health:
        return POLL_S
    if not 0 < seen.checked_at <= now:
        return health_pause(seen.check_due, now)
    result_due = seen.checked_at + seen.check_interval_s + _USUAL_CHECK_S
    return min(POLL_S, max(HEALTH_POLL_S, result_due - now))


def until_shared_poll(now: float) -> float:
    """Return the seconds until the next multiple of ``POLL_S``, so that idle containers share one wake-up."""
    return POLL_S - (now + _EARLY_S) % POLL_S + _EARLY_S


async def drain(calls: EngineCalls, tail: Tail, following: asyncio.Future[bool] | None = None) -> None:
    """Copy the remaining output of a container that has exited, and note in its log if some may be missing.

    ``following`` is the read that was following the output, if there is one. It is given time to finish first.
    """
    if following is not None:
        await asyncio.wait({following}, timeout=LOG_DRAIN_S_MAX)
        following.cancel()
        tail.stop()
    tail.has_ended = True
    final_read = calls.stream(lambda: tail.read(follow=False))
    await _wait_for_read(tail, final_read)
    if not final_read.done() or final_read.exception() is not None or not final_read.result():
        tail.stop()
        tail.note("the last lines of the container may be missing: the engine did not send them")


async def _wait_for_read(tail: Tail, reading: asyncio.Future[bool]) -> None:
    """Wait until a read of the output has ended or makes no more progress, but only for a bounded time."""
    for _ in range(LOG_DRAIN_WAITS_MAX):
        frames_before = tail.frames
        await asyncio.wait({reading}, timeout=2 * LOG_DRAIN_S_MAX)  # The engine must first search its log.
        if reading.done() or tail.frames == frames_before:
            return


class ContainerWatch:
    """Follows one container until it exits.

    ``on_health(status, detail)`` is called whenever the result of the engine's health check changes.
    """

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
        #: The task that follows the output without keeping a stream open, if there is one.
        self._quiet_task: asyncio.Task[bool] | None = None
        self._quiet: QuietOutput | None = None

    def wake(self) -> None:
        """Poll at once, because the container was sent a signal, its health may have changed, or the engine is gone."""
        self._woken.set()

    async def until_end(self, seen: ContainerState) -> Exit:
        """Follow the container, starting from its state ``seen``, and return how it has exited.

        The result is ``REMOVED`` if the engine no longer knows the container. Raise ``EngineUnavailable`` if its
        process is gone and the engine has not answered for too long.
        """
        with self._calls.events.listening(self._container.id, self.wake):
            if seen.checked_at:
                self.wake()  # An adopted container may have changed since it was inspected.
            try:
                return await self._follow(seen)
            finally:
                if self._quiet_task is not None:
                    self._quiet_task.cancel()
                    self._quiet_task = None

    async def _follow(self, seen: ContainerState) -> Exit:
        following: asyncio.Future[bool] | None = None
        back_off = BackOff(END_PAUSE_S)
        silent_since = 0.0
        while True:
            if following is None and self._tail.readable:
                following = self._follow_output(seen)
            now = time.time()
            pause_s = poll_pause(seen, now) if self._tail.readable else health_pause(seen.check_due, now)
            was_woken = await self._wait(following, until_shared_poll(now) if pause_s == POLL_S else pause_s)
            is_current = seen.is_from_engine and not silent_since and not was_woken
            if is_current and following is not None and not following.done() and self._is_unchanged(seen):
                await self._skip_polls(seen)
                continue
            if following is not None and following.done():
                following.exception()  # Retrieving the error keeps asyncio from logging it.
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
                if not seen.running or seen.pid != self._container.pid:  # The second follows `docker restart`.
                    await drain(self._calls, self._tail, following)
                    return seen.end()
                self.report_health(seen)
                if following is not None or not self._tail.readable:
                    back_off.reset()
                    continue
                self.wake()  # The next read may already follow the container's next process, and so not end.
            await back_off.pause()

    def _follow_output(self, seen: ContainerState) -> asyncio.Future[bool]:
        """Begin to copy the output. The future is done when that ends, or cannot be read any more."""
        if not seen.log_path or not self._container.start:
            return self._calls.stream(lambda: self._tail.read(follow=True))
        self._quiet = QuietOutput(self._calls, self._container, self._tail, seen.log_path)
        self._quiet_task = self._calls.loop.create_task(self._quiet.follow())
        return self._quiet_task

    async def _skip_polls(self, seen: ContainerState) -> None:
        """Wait for as long as the kernel itself would report an exit, unless the container has health checks."""
        if seen.health or self._quiet is None or self._quiet.activity is None:
            return
        waits = [asyncio.ensure_future(event.wait()) for event in (self._quiet.activity, self._woken)]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()

    def report_health(self, seen: ContainerState) -> None:
        """Pass the container's health to the callback if it has changed."""
        health = (seen.health, seen.health_detail)
        if seen.is_unhealthy_from_pause:
            health = (PAUSED, "the container was paused, and has not passed a check since")
        if seen.health and health != self._health:
            self._health = health
            self._on_health(*health)

    def _is_unchanged(self, seen: ContainerState) -> bool:
        """Return whether the engine has no news: the kernel still runs the process, and no health check is due."""
        now = time.time()
        is_check_due = not seen.checked_at <= now < seen.checked_at + seen.check_interval_s
        if (seen.health and is_check_due) or not self._container.start:
            return False
        return not has_ended(self._container.pid, self._container.start)

    async def _wait(self, following: asyncio.Future[bool] | None, seconds: float) -> bool:
        """Wait until the output ends, it is time for a poll, or :meth:`wake` is called. Return whether it was."""
        woken = asyncio.ensure_future(self._woken.wait())
        waited: set[asyncio.Future[Any]] = {woken} if following is None else {woken, following}
        try:
            await asyncio.wait(waited, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            return self._woken.is_set()
        finally:
            woken.cancel()
            self._woken.clear()
