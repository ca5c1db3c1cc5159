"""Virtual time, and the processors and event loops that spend it.

One real thread runs the turns of all event loops, in the order in which they begin. During a turn, its loop's clock
advances with that thread's CPU time, which includes garbage collections. The loop handles nothing else until virtual
time has reached the end of the turn, so queues and timeouts arise as on a real host.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from functools import partial
from heapq import heappop, heappush
from time import perf_counter, thread_time

from kernel.dispatch import LoopDispatcher
from kernel.sim import SimTimer, World

Action = Callable[[], None]

#: The time at which a simulation begins. A real machine's monotonic clock is never near zero either.
_START_S = 1_000.0
#: Seconds for which a loop runs its own further callbacks before the other hosts catch up with it.
_AHEAD_S = 0.0002
#: Real seconds after which the CPU clock is read again.
_EXTRAPOLATED_S = 0.0002


class CpuClock:
    """The CPU time of this thread. Reading it is a system call, so the real clock bridges short intervals."""

    def __init__(self) -> None:
        self._offset = 0.0
        self._valid_until = 0.0
        self._last = 0.0

    def read(self) -> float:
        """Return the seconds, which never go back."""
        now = perf_counter()
        if now > self._valid_until:
            self._offset = max(thread_time(), self._last) - now
            self._valid_until = now + _EXTRAPOLATED_S
        self._last = now + self._offset
        return self._last


class Timeline:
    """Calls actions in the order of their virtual times."""

    def __init__(self, cpu_time: Callable[[], float] = CpuClock().read) -> None:
        """``cpu_time`` is the clock by which work is charged."""
        self.cpu_time = cpu_time
        #: The time for which the current action was planned.
        self.now = _START_S
        #: The loop whose turn it is.
        self.running: Loop | None = None
        self._heap: list[tuple[float, int, Action]] = []
        self._numbers = itertools.count()

    def clock(self) -> float:
        """Return the time, including what the current turn has taken so far."""
        return self.now if self.running is None else self.running.clock()

    def at(self, due: float, action: Action) -> None:
        """Call at a time, outside all loops and free of charge."""
        heappush(self._heap, (due, next(self._numbers), action))

    def run(self, seconds: float) -> None:
        """Let virtual time pass."""
        end = self.now + seconds
        heap = self._heap
        while heap and heap[0][0] <= end:
            self.now, _, action = heappop(heap)
            action()
        self.now = end


class TimelineWorld(World):
    """Lets the simulator's workloads run on a timeline."""

    def __init__(self, timeline: Timeline) -> None:
        super().__init__(0)
        self.timeline = timeline

    @property
    def now(self) -> float:
        return self.timeline.clock()

    def call_later(self, delay_s: float, action: Action) -> SimTimer:
        timer = SimTimer(action)
        self.timeline.at(self.now + max(0.0, delay_s), timer.fire)
        return timer

    def note(self, text: str) -> None:
        """Keep no log, because a benchmark cannot be replayed."""


class Processor:
    """Cores that are divided equally among the busy threads."""

    def __init__(self, timeline: Timeline, cores: int = 1) -> None:
        self.timeline = timeline
        self.threads: list[Thread] = []
        self._cores = cores

    def slowdown(self, thread: Thread, now: float) -> float:
        """Return how many times longer than its CPU time the work takes that a thread begins now."""
        busy = 1
        for other in self.threads:
            if other.busy_until > now and other is not thread:
                busy += 1
        return busy / self._cores if busy > self._cores else 1.0


class Thread:
    """Does one piece of work after another on a processor."""

    def __init__(self, processor: Processor) -> None:
        self.processor = processor
        self.timeline = processor.timeline
        self.busy_until = 0.0
        #: The CPU time that it has been charged.
        self.used_s = 0.0
        processor.threads.append(self)

    def work(self, cpu_s: float) -> float:
        """Queue work of a known cost, and return when it will end."""
        begins = max(self.timeline.clock(), self.busy_until)
        self.used_s += cpu_s
        self.busy_until = begins + cpu_s * self.processor.slowdown(self, begins)
        return self.busy_until

    def measure(self, action: Action) -> float:
        """Run an action outside any turn, charge its CPU time to this thread, and return when that ends."""
        began = self.timeline.cpu_time()
        action()
        return self.work(self.timeline.cpu_time() - began)


class Loop(Thread):
    """An event loop, with the production dispatcher on it."""

    def __init__(self, processor: Processor) -> None:
        super().__init__(processor)
        self.longest_turn_s = 0.0
        #: Actions for the end of the current iteration.
        self.flushes: list[Action] = []
        self._ready: list[Action] = []
        self._has_turn = False  # Its next turn is planned or running.
        self._began_cpu = 0.0
        self._slowdown = 1.0
        self.dispatcher = LoopDispatcher(self)
        self.dispatcher.clock = self.clock

    def clock(self) -> float:
        """Return the time as this loop's actors see it. It never goes back."""
        timeline = self.timeline
        if timeline.running is self:
            return timeline.now + (timeline.cpu_time() - self._began_cpu) * self._slowdown
        return max(timeline.now, self.busy_until)

    def charge(self, cpu_s: float) -> None:
        """Lengthen the current turn by work that is not really done."""
        self._began_cpu -= cpu_s

    def call_soon(self, action: Action) -> SimTimer:
        """Call in the next iteration."""
        timer = SimTimer(action)
        self._ready.append(timer.fire)
        if not self._has_turn:
            self._has_turn = True
            self.timeline.at(self.clock(), self._turn)
        return timer

    def call_later(self, delay: float, action: Action) -> SimTimer:
        """Call in the first iteration after a delay."""
        timer = SimTimer(action)
        self.timeline.at(self.clock() + delay, partial(self._ring, timer))
        return timer

    def _ring(self, timer: SimTimer) -> None:
        if not timer.cancelled:
            self.wake(timer.fire)

    def wake(self, action: Action) -> None:
        """Handle an event from outside any turn: at once, unless the loop is busy."""
        self._ready.append(action)
        if not self._has_turn:
            self._has_turn = True
            if self.busy_until > self.timeline.now:
                self.timeline.at(self.busy_until, self._turn)
            else:
                self._turn()

    def _turn(self) -> None:
        timeline = self.timeline
        timeline.running = self
        self._slowdown = self.processor.slowdown(self, timeline.now)
        self._began_cpu = timeline.cpu_time()
        spent_s = 0.0
        while self._ready and spent_s < _AHEAD_S:
            batch = self._ready
            self._ready = []
            for action in batch:
                action()
            for flush in self.flushes:
                flush()
            self.flushes.clear()
            spent_s = timeline.cpu_time() - self._began_cpu
        timeline.running = None
        self.used_s += spent_s
        self.longest_turn_s = max(self.longest_turn_s, spent_s)
        self.busy_until = timeline.now + spent_s * self._slowdown
        self._has_turn = bool(self._ready)
        if self._has_turn:
            timeline.at(self.busy_until, self._turn)
