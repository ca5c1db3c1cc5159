"""Measures how long the event loop is held, and logs by what.

A timer notes how late it rings, which covers all work on the loop.  It misses the part of a turn before it was due, so
it rings often while the loop is busy, and the dispatcher and the garbage collector report their own times.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator, Mapping
from types import FrameType

from kernel.dispatch import BEAT_S, LoopDispatcher
from kernel.stats import Histogram
from metrics.sample import Sample

logger = logging.getLogger("argosy.loop")

#: Seconds from which a turn counts as long and is logged, and from which that is a warning.
LONG_S = 0.05
WARNING_S = 0.5
#: Seconds between two rings on an idle and on a busy loop, and the share of a core from which it is busy.
IDLE_S = 0.05
BUSY_S = 0.005
BUSY_SHARE = 0.2
#: The share of a core that ringing faster may take; on a slow processor, it would keep the loop busy by itself.
OWN_SHARE_MAX = 0.005
#: The longest turn is that of so many periods of so many seconds, and of the current one.
PERIODS = 12
PERIOD_S = 5.0
#: Seconds after a line in the log in which only a turn of twice the length gets another.
LOG_S = 10.0
#: Calls that a line in the log names, innermost first.
CALLS_SHOWN = 4


class TurnMeter:
    """Create it on the loop's thread."""

    def __init__(self, loop: asyncio.AbstractEventLoop, dispatcher: LoopDispatcher) -> None:
        self._loop = loop
        self._dispatcher = dispatcher
        self._thread = threading.get_ident()
        self._cpu_clock = time.pthread_getcpuclockid(self._thread)
        self._rung_at = self._due = self._period_at = self._quiet_until = time.monotonic()
        self._cpu_s = self.cpu_s()
        self._longest = deque([0.0], maxlen=PERIODS + 1)
        self._long_turns = Histogram((0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0))
        self._logged_s = 0.0
        self.calls = ""  # where the loop was found during this turn
        self._collection_at = self._collection_s = 0.0
        self._timer = loop.call_later(0, self._ring)
        gc.callbacks.append(self._on_collection)

    def close(self) -> None:
        """Stop measuring."""
        self._timer.cancel()
        gc.callbacks.remove(self._on_collection)

    def set_resting(self, is_resting: bool) -> None:
        """Let this meter ring rarely, and together with the actors' polls, or end that.  Any thread may call."""
        self._dispatcher.is_resting = is_resting

    def cpu_s(self) -> float:
        """The CPU time of the loop's thread.  Any thread may call."""
        return time.clock_gettime(self._cpu_clock)

    def look(self) -> bool:
        """Whether the loop is held now; if so, note what it runs.  For another thread."""
        if time.monotonic() - self._due < LONG_S / 2:
            return False
        self.calls = _calls_of(sys._current_frames().get(self._thread))
        return True

    def _on_collection(self, phase: str, _: Mapping[str, int]) -> None:
        if phase == "start":
            self._collection_at = time.monotonic()
        else:
            self._collection_s = max(self._collection_s, time.monotonic() - self._collection_at)

    def _ring(self) -> None:
        now = time.monotonic()
        cpu_s = self.cpu_s()
        used_s = cpu_s - self._cpu_s
        run_s, actor = self._dispatcher.take_longest_run()
        seconds = max(now - self._due, run_s, self._collection_s)
        if now - self._period_at >= PERIOD_S:
            self._period_at = now
            self._longest.append(0.0)
        self._longest[-1] = max(self._longest[-1], seconds)
        if seconds > LONG_S:
            self._long_turns.observe(seconds)
            self._log(seconds, used_s, f"actor {actor}" if run_s > seconds / 2 else "", now)
        delay = self._dispatcher.align(BEAT_S) if self._dispatcher.is_resting else IDLE_S
        if used_s > BUSY_SHARE * (now - self._rung_at):
            delay = min(IDLE_S, max(BUSY_S, (self.cpu_s() - cpu_s) / OWN_SHARE_MAX))
        self.calls = ""
        self._collection_s = 0.0
        self._rung_at, self._due, self._cpu_s = now, time.monotonic() + delay, cpu_s
        self._timer = self._loop.call_later(delay, self._ring)

    def _log(self, seconds: float, used_s: float, actor: str, now: float) -> None:
        if now < self._quiet_until and seconds < 2 * self._logged_s:
            return
        self._quiet_until = now + LOG_S
        self._logged_s = seconds
        collector = "the garbage collector" if self._collection_s > seconds / 2 else ""
        causes = "; ".join(filter(None, (collector, actor, self.calls))) or "no cause was seen"
        level = logging.WARNING if seconds >= WARNING_S else logging.INFO
        text = "a turn of the event loop took %.0f ms, with %.0f ms of CPU time: %s"
        logger.log(level, text, seconds * 1000, min(used_s, seconds) * 1000, causes)

    def metrics(self) -> Iterator[Sample]:
        """The longest turn of the last minute, and all long ones."""
        yield Sample("argosy_loop_longest_turn_seconds", max(self._longest))
        yield Sample("argosy_loop_long_turn_seconds", self._long_turns)


def _calls_of(frame: FrameType | None) -> str:
    """The innermost calls of a thread; compiled functions have no frames."""
    calls: list[str] = []
    while frame is not None and len(calls) < CALLS_SHOWN:
        calls.append(f"{frame.f_globals.get('__name__')}.{frame.f_code.co_qualname}:{frame.f_lineno}")
        frame = frame.f_back
    return "in " + ", called by ".join(calls) if calls else ""
