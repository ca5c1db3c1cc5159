"""Dispatchers run mailboxes: on the event loop, on a pool of threads, or (``kernel/sim.py``) in simulated time.

``loop`` runs many actors on one thread and must never be blocked; ``pool`` runs actors
whose handlers may block, each on a thread of its own while it runs.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
import logging
import math
import threading
import time
from collections import deque
from collections.abc import Callable
from threading import get_ident
from typing import Any, Final, Protocol

from .current import current

logger = logging.getLogger("argosy.actor")

#: Messages one mailbox may handle before others get their turn.
MAILBOX_BUDGET: Final = 64
#: Runnable runs in one turn of the event loop before I/O gets its turn.
RUNS_PER_TURN_MAX: Final = 128
#: Seconds after which a turn begins no other run, so that busy actors do not delay I/O for longer.
TURN_S_MAX: Final = 0.001
#: When mailboxes have waited for longer than ``WAIT_S``, their turn lasts so many times the excess, up to a limit.
#: Otherwise thousands of busy links would be read faster than their messages are handled, and each would time out.
WAIT_S: Final = 0.005
CATCH_UP_TIMES: Final = 4
CATCH_UP_S_MAX: Final = 0.1
#: Seconds by which a timer of the event loop may be early.
LOOP_TIMER_S: Final = 0.001
#: Seconds between the moments at which the polls of a resting dispatcher run together.
BEAT_S: Final = 0.5
#: A poll that runs up to so many seconds before a beat belongs to that beat.
EARLY_S_MAX: Final = 0.005
#: Cancelled deadlines that are kept in any case.
DEADLINES_CANCELLED_MIN: Final = 100
#: Threads one pool may grow to.
POOL_THREADS_MAX: Final = 64


class Turn:
    """What one thread runs.  A dispatcher passes it to all mailboxes that it runs there."""

    __slots__ = ("mailbox", "now")

    def __init__(self) -> None:
        self.mailbox: Any = None
        self.now = 0.0  # the dispatcher's clock when the last run ended, which is when the next one begins


class Runnable(Protocol):
    """A mailbox, as its dispatcher sees it."""

    path: str

    def run(self, budget: int, turn: Turn) -> None:
        """Handle at most so many messages, from ``turn.now`` on, and set that to the time when it ends."""


class Cancellable(Protocol):
    """What ``call_later`` returns."""

    def cancel(self) -> None:
        """Do not call."""


class Dispatcher(Protocol):
    """Runs mailboxes and keeps time for them."""

    may_block: bool

    def enqueue(self, mailbox: Runnable) -> None:
        """Run this mailbox soon; any thread may call."""

    def call_later(self, delay: float, action: Callable[[], None]) -> Cancellable:
        """Call after ``delay`` seconds on a thread of this dispatcher."""

    def align(self, period: float) -> float:
        """Return the delay of a poll's next run. It may be shorter than the period, so that polls share a wake-up."""

    def clock(self) -> float:
        """Monotonic seconds."""

    def spare(self, action: Callable[[], None]) -> None:
        """Run something that may block, outside every mailbox."""


class Pending:
    """A call that is due later.  Cancelled, it stays in the queue for a while."""

    __slots__ = ("_queue", "action")

    def __init__(self, queue: Deadlines, action: Callable[[], None]) -> None:
        self._queue = queue
        self.action: Callable[[], None] | None = action

    def cancel(self) -> None:
        """Do not call; any thread may cancel."""
        if self.action is not None:
            self.action = None
            self._queue.cancelled += 1


class Deadlines:
    """Calls by the time when they are due.

    Nearly all of them are time-outs that do not happen: to add and to cancel one costs a fifth of
    what a timer of the event loop costs, which needs only one for the first of these.
    """

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Pending]] = []
        self._numbers = itertools.count()
        self.cancelled = 0  # about so many of them

    def add(self, due: float, action: Callable[[], None]) -> Pending:
        """Call at a time of the dispatcher's clock."""
        if self.cancelled > DEADLINES_CANCELLED_MIN and self.cancelled * 2 > len(self._heap):
            self._heap = [entry for entry in self._heap if entry[2].action is not None]
            heapq.heapify(self._heap)
            self.cancelled = 0
        pending = Pending(self, action)
        heapq.heappush(self._heap, (due, next(self._numbers), pending))
        return pending

    def first(self) -> float:
        """When the first is due; infinite if there is none."""
        heap = self._heap
        while heap and heap[0][2].action is None:
            heapq.heappop(heap)
            self.cancelled -= 1
        return heap[0][0] if heap else math.inf

    def take(self, now: float) -> Callable[[], None] | None:
        """The next action that is due."""
        if self.first() > now:
            return None
        pending = heapq.heappop(self._heap)[2]
        action = pending.action
        pending.action = None
        return action


class LoopDispatcher:
    """Every mailbox on one asyncio loop, in order of arrival, fairly."""

    may_block = False

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._ready: deque[Runnable] = deque()
        self._armed = False
        self._armed_at = 0.0
        self._thread_id = get_ident()
        self._deadlines = Deadlines()
        self._alarm: asyncio.TimerHandle | None = None
        self._alarm_at = math.inf
        self._turn = Turn()
        self.clock = time.monotonic
        self.turns = 0
        #: Whether the host is idle, so that waking up costs more than its work. Another thread may change it.
        self.is_resting = False
        self._longest_run_s = 0.0
        self._longest_run_of = ""

    def adopt_thread(self) -> None:
        """Call once from the thread that runs the loop."""
        self._thread_id = get_ident()

    def enqueue(self, mailbox: Runnable) -> None:
        """Queue the mailbox and wake the loop if needed."""
        self._ready.append(mailbox)
        if not self._armed:
            self._armed, self._armed_at = True, self.clock()
            if get_ident() == self._thread_id:
                self._loop.call_soon(self._drain)
            else:
                try:
                    self._loop.call_soon_threadsafe(self._drain)
                except RuntimeError:  # the loop is closed: the process is ending
                    pass

    def _drain(self) -> None:
        ready = self._ready
        turn = current.turn = self._turn
        self.turns += 1
        turn.now = self.clock()
        more_s = min(max(0.0, CATCH_UP_TIMES * (turn.now - self._armed_at - WAIT_S)), CATCH_UP_S_MAX)
        end = turn.now + TURN_S_MAX + more_s
        try:
            for _ in range(RUNS_PER_TURN_MAX * (1 + int(more_s / TURN_S_MAX))):
                if not ready or turn.now >= end:
                    break
                mailbox = ready.popleft()
                began = turn.now
                try:
                    mailbox.run(MAILBOX_BUDGET, turn)
                except Exception:  # a fault of the kernel itself must not end everybody's thread
                    logger.exception("running mailbox %s failed", mailbox.path)
                if turn.now - began > self._longest_run_s:
                    self._longest_run_s, self._longest_run_of = turn.now - began, mailbox.path
        finally:  # whatever escapes, the others must get their turn
            self._armed = False
            if ready and not self._armed:
                self._armed, self._armed_at = True, turn.now
                self._loop.call_soon(self._drain)

    def take_longest_run(self) -> tuple[float, str]:
        """The seconds and the path of the longest run of a mailbox since the last call."""
        seconds = self._longest_run_s
        self._longest_run_s = 0.0
        return seconds, self._longest_run_of

    def call_later(self, delay: float, action: Callable[[], None]) -> Cancellable:
        """Call on the loop's thread; from another thread it is handed over first."""
        if get_ident() == self._thread_id:
            if delay <= 0:
                return self._loop.call_soon(action)
            due = self.clock() + delay
            pending = self._deadlines.add(due, action)
            if due < self._alarm_at:
                self._set_alarm(due, delay)
            return pending
        handle = _Handed()

        def arm() -> None:
            if not handle.cancelled:
                handle.inner = self.call_later(delay, action)

        self._loop.call_soon_threadsafe(arm)
        return handle

    def align(self, period: float) -> float:
        """While resting, end a period of whole beats at the last beat within it."""
        if not self.is_resting or period < BEAT_S or period % BEAT_S:
            return period
        return period - (self.clock() + EARLY_S_MAX) % BEAT_S + EARLY_S_MAX

    def _set_alarm(self, due: float, delay: float) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
        self._alarm_at = due
        self._alarm = self._loop.call_later(max(0.0, delay), self._ring)

    def _ring(self) -> None:
        """Call what is due.  The loop counts whole milliseconds, so that it may be early by one."""
        # set again at the end, and not meanwhile
        self._alarm = None
        self._alarm_at = -math.inf
        now = self.clock()
        try:
            while action := self._deadlines.take(now + LOOP_TIMER_S):
                try:
                    action()
                except Exception:
                    logger.exception("a timer failed")
        finally:
            self._alarm_at = math.inf
            due = self._deadlines.first()
            if due < math.inf:
                self._set_alarm(due, due - self.clock())

    def spare(self, action: Callable[[], None]) -> None:
        """On a thread of its own."""
        threading.Thread(target=action, daemon=True).start()


class _Handed:
    """A timer that is being handed to another thread."""

    def __init__(self) -> None:
        self.cancelled = False
        self.inner: Any = None

    def cancel(self) -> None:
        """Cancel now or as soon as it is armed."""
        self.cancelled = True
        if self.inner is not None:
            self.inner.cancel()


class _PoolTimer:
    __slots__ = ("action", "cancelled")

    def __init__(self, action: Callable[[], None]) -> None:
        self.action = action
        self.cancelled = False

    def cancel(self) -> None:
        self.cancelled = True


class PoolDispatcher:
    """Threads, started when work waits and none is idle; handlers may block."""

    may_block = True

    def __init__(self, name: str = "pool", threads_max: int = POOL_THREADS_MAX) -> None:
        self._name = name
        self._threads_max = threads_max
        self._ready: deque[Runnable] = deque()
        self._work = threading.Condition()
        self._threads = 0
        self._idle = 0
        self._closed = False
        self._timers: list[tuple[float, int, _PoolTimer]] = []
        self._timer_ids = itertools.count()
        self._timer_work = threading.Condition()
        self._timer_thread: threading.Thread | None = None
        self.clock = time.monotonic

    def enqueue(self, mailbox: Runnable) -> None:
        """Queue the mailbox; start a thread if all are busy."""
        with self._work:
            self._ready.append(mailbox)
            if self._idle:
                self._idle -= 1  # spoken for, from this moment
                self._work.notify()
                return
            if self._threads >= self._threads_max or self._closed:
                return
            self._threads += 1
            number = self._threads
        threading.Thread(target=self._serve, name=f"{self._name}-{number}", daemon=True).start()

    def _serve(self) -> None:
        turn = current.turn = Turn()
        while True:
            with self._work:
                while not self._ready:
                    if self._closed:
                        self._threads -= 1
                        return
                    self._idle += 1
                    self._work.wait()
                mailbox = self._ready.popleft()
            turn.now = self.clock()
            try:
                mailbox.run(MAILBOX_BUDGET, turn)
            except Exception:  # a fault of the kernel itself must not end the thread
                logger.exception("running mailbox %s failed", mailbox.path)

    def close(self) -> None:
        """Let idle threads end; what runs is finished first."""
        with self._work:
            self._closed = True
            self._work.notify_all()
        with self._timer_work:
            self._timer_work.notify_all()

    def call_later(self, delay: float, action: Callable[[], None]) -> Cancellable:
        """A timer on one thread shared by the pool's timers."""
        timer = _PoolTimer(action)
        with self._timer_work:
            heapq.heappush(self._timers, (time.monotonic() + delay, next(self._timer_ids), timer))
            if self._timer_thread is None:
                self._timer_thread = threading.Thread(
                    target=self._serve_timers, name=f"{self._name}-timer", daemon=True
                )
                self._timer_thread.start()
            self._timer_work.notify()
        return timer

    def align(self, period: float) -> float:
        """Keep the period."""
        return period

    def _serve_timers(self) -> None:
        while timer := self._next_timer():
            if not timer.cancelled:
                try:
                    timer.action()
                except Exception:
                    logger.exception("a timer failed")

    def _next_timer(self) -> _PoolTimer | None:
        """Wait until one is due; None when the pool is closed."""
        with self._timer_work:
            while not self._closed:
                wait = self._timers[0][0] - time.monotonic() if self._timers else None
                if wait is not None and wait <= 0:
                    return heapq.heappop(self._timers)[2]
                self._timer_work.wait(wait)
        return None

    def spare(self, action: Callable[[], None]) -> None:
        """On a thread of its own."""
        threading.Thread(target=action, daemon=True).start()


_default: PoolDispatcher | None = None
_default_lock = threading.Lock()


def default_dispatcher() -> PoolDispatcher:
    """Where an actor started without a system runs."""
    global _default
    with _default_lock:
        if _default is None:
            _default = PoolDispatcher("argosy-default")
        return _default
