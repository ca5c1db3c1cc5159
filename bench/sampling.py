"""A sampling profiler for the hosts of a benchmark.  Tracing every call would cost them their leases."""

from __future__ import annotations

import asyncio
import itertools
import signal
from collections import Counter
from pathlib import Path
from types import CodeType, FrameType

#: Seconds of CPU time between two samples.
_INTERVAL_S = 0.004


def profile_on_signal(loop: asyncio.AbstractEventLoop, path: str) -> None:
    """Sample the main thread from SIGUSR1 until SIGUSR2, and write numbered files of folded stacks for flame graphs."""
    stacks: Counter[tuple[CodeType, ...]] = Counter()
    numbers = itertools.count(1)

    def sample(number: int, frame: FrameType | None) -> None:
        stack = []
        while frame is not None:
            stack.append(frame.f_code)
            frame = frame.f_back
        stacks[tuple(reversed(stack))] += 1

    def begin() -> None:
        stacks.clear()
        signal.setitimer(signal.ITIMER_PROF, _INTERVAL_S, _INTERVAL_S)

    def end() -> None:
        signal.setitimer(signal.ITIMER_PROF, 0)
        lines = [f"{';'.join(map(_name, stack))} {count}\n" for stack, count in stacks.most_common()]
        Path(f"{path}.{next(numbers)}").write_text("".join(lines))

    signal.signal(signal.SIGPROF, sample)
    loop.add_signal_handler(signal.SIGUSR1, begin)
    loop.add_signal_handler(signal.SIGUSR2, end)


def _name(code: CodeType) -> str:
    file = Path(code.co_filename)
    return f"{file.parent.name}/{file.stem}:{code.co_qualname}"
