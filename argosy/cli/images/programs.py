"""Runs a program that another thread can end."""

from __future__ import annotations

import os
import selectors
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import IO, Any

from argosy.drivers.machine import processes

#: Once a thread's event is set, its program is ended, and it starts no other.
STOP = ContextVar[threading.Event]("stop")
#: Seconds between two looks at that event, and those that a program has to end by itself.
LOOK_S = 0.2
_GRACE_S = 5.0
#: Seconds between two looks at a program for whose progress others wait.
_WATCH_S = 0.02
_READ_BYTES = 1024 * 1024


def raise_if_stopped() -> None:
    """Raise ``CancelledError`` if this thread has been told to stop."""
    if (stop := STOP.get(None)) and stop.is_set():
        raise CancelledError


def outcome_of(
    process: subprocess.Popen[str], watch: Callable[[], None] | None = None
) -> subprocess.CompletedProcess[str]:
    """Wait for a program, and call ``watch`` often meanwhile.

    If the wait is stopped or interrupted, end the program and its children.
    """
    with ending(process):
        while True:
            with suppress(subprocess.TimeoutExpired):
                output, _ = process.communicate(timeout=_WATCH_S if watch else LOOK_S)
                return subprocess.CompletedProcess(process.args, process.returncode, output)
            raise_if_stopped()
            if watch:
                watch()


def parts_of(output: IO[bytes]) -> Iterator[bytes]:
    """Yield what a program writes to a pipe, unless this thread is stopped."""
    with selectors.DefaultSelector() as selector:
        selector.register(output, selectors.EVENT_READ)
        while True:
            raise_if_stopped()
            if selector.select(LOOK_S):
                part = os.read(output.fileno(), _READ_BYTES)
                if not part:
                    return
                yield part


@contextmanager
def ending(process: subprocess.Popen[Any]) -> Iterator[None]:
    """End a program and its children, if it still runs when the block is left."""
    with process:
        try:
            yield
        finally:
            if process.poll() is None:
                _end(process)


def _end(process: subprocess.Popen[Any]) -> None:
    """Older versions of ``docker`` pass no signal on to buildx.

    The programs have no process group of their own, because ssh could then not ask for a passphrase.
    """
    children = processes.descendants(process.pid) if os.path.isdir("/proc") else []
    starts = {child: processes.start_time(child) for child in children}
    processes.send_signal([process.pid, *children], signal.SIGTERM)
    with suppress(subprocess.TimeoutExpired):
        process.wait(_GRACE_S)
    process.kill()
    left = [child for child, start in starts.items() if processes.is_same_process(child, start)]
    processes.send_signal(left, signal.SIGKILL)
