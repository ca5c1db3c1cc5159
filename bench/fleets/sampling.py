"""A sampling profiler for the hosts of a benchmark.  Tracing every call would cost them their leases."""

from __future__ import annotations

import asyncio
import itertools
import signal
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from types import CodeType, FrameType

#: Seconds of CPU time between two samples.
_INTERVAL_S = 0.004


class Sampler:
    """Samples the main thread, and writes folded stacks for flame graphs."""

    def __init__(self, root: Callable[[], str] = lambda: "host") -> None:
        """``root`` names the bottom of the current stack."""
        self._root = root
        self._stacks: Counter[tuple[str, tuple[CodeType, ...]]] = Counter()

    def begin(self) -> None:
        """Begin a new profile."""
        self._stacks.clear()
        signal.signal(signal.SIGPROF, self._sample)
        signal.setitimer(signal.ITIMER_PROF, _INTERVAL_S, _INTERVAL_S)

    def _sample(self, number: int, frame: FrameType | None) -> None:
        stack = []
        while frame is not None:
            stack.append(frame.f_code)
            frame = frame.f_back
        self._stacks[self._root(), tuple(reversed(stack))] += 1

    def end(self, path: Path) -> None:
        """Stop sampling, and write the profile."""
        signal.setitimer(signal.ITIMER_PROF, 0)
        stacks = self._stacks.most_common()
        path.write_text("".join(f"{root};{';'.join(map(_name, stack))} {count}\n" for (root, stack), count in stacks))


def profile_on_signal(loop: asyncio.AbstractEventLoop, path: str) -> None:
    """Sample from SIGUSR1 until SIGUSR2, and write numbered files."""
    sampler = Sampler()
    numbers = itertools.count(1)
    loop.add_signal_handler(signal.SIGUSR1, sampler.begin)
    loop.add_signal_handler(signal.SIGUSR2, lambda: sampler.end(Path(f"{path}.{next(numbers)}")))


def _name(code: CodeType) -> str:
    file = Path(code.co_filename)
    return f"{file.parent.name}/{file.stem}:{code.co_qualname}"
