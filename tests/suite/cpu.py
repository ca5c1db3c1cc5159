"""The CPU time of this process and of everything that it starts, and the speed of the processor."""

from __future__ import annotations

import ctypes
import os
import platform
import statistics
import struct
import time
from collections import deque

_PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
_TYPE_SOFTWARE, _TASK_CLOCK, _INHERIT, _CLOSE_ON_EXEC = 1, 1, 2, 8
#: ``perf_event_attr``: type, size, event and flags.
_ATTRIBUTES = struct.Struct("=IIQ24xQ16x")


class CpuClock:
    """Uses a counter of perf_event_open(2), which includes daemons and processes that still run.

    Without the right to use one, only children that have been waited for are included.
    """

    def __init__(self) -> None:
        self._counter = -1
        if number := _PERF_EVENT_OPEN.get(platform.machine()):
            attributes = _ATTRIBUTES.pack(_TYPE_SOFTWARE, _ATTRIBUTES.size, _TASK_CLOCK, _INHERIT)
            this_process, any_cpu, no_group = 0, -1, -1
            arguments = map(ctypes.c_long, (this_process, any_cpu, no_group, _CLOSE_ON_EXEC))
            self._counter = ctypes.CDLL(None).syscall(number, ctypes.create_string_buffer(attributes), *arguments)

    def seconds(self) -> float:
        if self._counter < 0:
            return sum(os.times()[:4])
        return struct.unpack("Q", os.read(self._counter, 8))[0] / 1e9


#: The CPU time of `_work` on the reference processor, in whose seconds durations and budgets are stated.
REFERENCE_S = 0.0045


class Speedometer:
    """Measures how much slower than the reference this processor is right now.

    The speed of a virtual machine varies about twofold with the load on its neighbors, so one measurement is not enough.
    """

    def __init__(self) -> None:
        self._samples_s = deque((_work() for _ in range(5)), maxlen=15)
        self._sampled_at = time.monotonic()

    def slowness(self) -> float:
        """The factor by which work takes longer here.  A call takes at most one new sample each second."""
        if time.monotonic() - self._sampled_at >= 1:
            self._samples_s.append(_work())
            self._sampled_at = time.monotonic()
        return statistics.median(self._samples_s) / REFERENCE_S


def _work() -> float:
    """Do a fixed amount of the interpreter's typical work, and return its CPU time."""
    began = time.thread_time()
    table = {}
    for number in range(5000):
        table[f"key{number % 500}"] = max(number, len(table))
    return time.thread_time() - began
