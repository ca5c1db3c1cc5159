"""The CPU time of this process and of everything that it starts."""

from __future__ import annotations

import ctypes
import os
import platform
import struct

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
