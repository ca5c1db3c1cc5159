"""Keeps the pauses of Python's garbage collector short: no thread runs during a collection.

A full collection visits every object, which takes a second or more for a million units.  So objects that survive a
slow collection are frozen: later ones skip them.  They are still freed with their last reference, unless they are part
of a cycle.
"""

from __future__ import annotations

import atexit
import gc
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

#: Seconds of CPU time at which a collection counts as slow.
SLOW_S = 0.015
#: New objects until the youngest generation is collected, and its collections until each older one is.  So a
#: collection of the middle one visits 9,000 objects, and a full one 54,000 more than the previous one has left.
THRESHOLDS = (3_000, 1, 5)
#: New objects until the first collection, in a command or a starting host. Few commands make that many.
STARTING_THRESHOLD = 100_000


class Freezer:
    """A callback for ``gc.callbacks``."""

    def __init__(self, clock: Callable[[], float] = time.thread_time) -> None:
        self._clock = clock
        self._began = 0.0

    def __call__(self, phase: str, _: Mapping[str, int]) -> None:
        """A collection starts or stops."""
        if phase == "start":
            self._began = self._clock()
        elif self._clock() - self._began >= SLOW_S:
            gc.freeze()


@contextmanager
def importing() -> Iterator[None]:
    """Collect nothing while a program imports its modules, and freeze them afterwards. They last as long as it does."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def relax() -> None:
    """Collect rarely until :func:`tune`, and not at the exit: that saves a quarter of a short command's CPU time."""
    gc.set_threshold(STARTING_THRESHOLD)
    atexit.register(gc.freeze)


def tune() -> None:
    """Freeze all objects, and install the thresholds and the freezer; call it once the host has started."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(*THRESHOLDS)
    gc.callbacks.append(Freezer())
