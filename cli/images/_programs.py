"""Runs a program that another thread can end."""

from __future__ import annotations

import os
import signal
import subprocess
import threading
from concurrent.futures import CancelledError
from contextlib import suppress
from contextvars import ContextVar

from runners.machine import processes

#: Once a thread's event is set, its program is ended, and it starts no other.
STOP = ContextVar[threading.Event]("stop")
#: Seconds between two looks at that event, and those that a program has to end by itself.
_LOOK_S = 0.2
_GRACE_S = 5.0


def raise_if_stopped() -> None:
    """Raise ``CancelledError`` if this thread has been told to stop."""
    if (stop := STOP.get(None)) and stop.is_set():
        raise CancelledError


def outcome_of(process: subprocess.Popen[str]) -> subprocess.CompletedProcess[str]:
    """Wait for a program.  If the wait is stopped or interrupted, end the program and its children."""
    with process:
        try:
            while True:
                with suppress(subprocess.TimeoutExpired):
                    output, _ = process.communicate(timeout=_LOOK_S)
                    return subprocess.CompletedProcess(process.args, process.returncode, output)
                raise_if_stopped()
        finally:
            if process.poll() is None:
                _end(process)


def _end(process: subprocess.Popen[str]) -> None:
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
