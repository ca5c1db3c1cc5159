"""Gives the host process a higher priority than its units, so that a busy unit delays neither lease nor heartbeats."""

from __future__ import annotations

import contextlib
import os
import threading

#: The nice value of the host process; its units have 0, or their Nice=.
HOST_NICE = -10


def raise_host() -> None:
    """Raise the priority, if this process may; to be called before threads are started, which inherit it."""
    with contextlib.suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, 0) == 0:
            os.setpriority(os.PRIO_PROCESS, 0, HOST_NICE)


def reset(process: int = 0) -> None:
    """Restore the usual priority of a process, or of this thread and its children."""
    number = process or threading.get_native_id()
    with contextlib.suppress(OSError):  # it ended already
        if os.getpriority(os.PRIO_PROCESS, number) < 0:
            os.setpriority(os.PRIO_PROCESS, number, 0)
