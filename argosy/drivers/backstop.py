"""The host process's own enforcement of the fence, for when a shim, the container guard or the fence service fails.

See docs/decisions/failover.md#the-fence-has-two-enforcers.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Hashable
from contextlib import suppress
from pathlib import Path

from kernel.util.mutex import mutex

from .fence import LEASE, LEASE_POLL_S, boottime

#: Seconds between two rounds of signals while the lease is over.
_EXPIRED_POLL_S = 0.25


def _read_deadline(path: Path) -> float:
    """Return the time at which units must be killed.  As for every fence, a missing or damaged file has expired.

    The access time is not updated, because that could wait for the disk.
    """
    try:
        handle = os.open(path, os.O_RDONLY | os.O_NOATIME | os.O_CLOEXEC)
    except FileNotFoundError:
        return 0.0
    try:
        while (data := os.pread(handle, LEASE.size, 0)) != os.pread(handle, LEASE.size, 0):
            continue  # it is being renewed
    finally:
        os.close(handle)
    return float(LEASE.unpack(data)[1]) if len(data) == LEASE.size else 0.0


class Backstop:
    """Kills exclusive units at the lease's last deadline.  It has a thread, because the event loop may be blocked.

    It sends no stop signal: many programs take a second one as a request to skip their orderly shutdown.
    """

    def __init__(self, lease_path: Path) -> None:
        self._lease_path = lease_path.resolve()
        self._lock = mutex()
        self._targets: dict[Hashable, Callable[[], bool]] = {}
        self._emptied = threading.Event()
        self._has_thread = False

    def watch(self, key: Hashable, kill: Callable[[], bool]) -> None:
        """Call ``kill`` on another thread whenever the lease is over, and again for as long as it returns True."""
        with self._lock, suppress(RuntimeError):  # at the limit of tasks; the next call tries again
            self._targets[key] = kill
            self._emptied.clear()
            if not self._has_thread:
                threading.Thread(target=self._run, name="backstop", daemon=True).start()
                self._has_thread = True

    def unwatch(self, key: Hashable) -> None:
        """Forget a target, if it is watched."""
        with self._lock:
            self._targets.pop(key, None)
            if not self._targets:
                self._emptied.set()

    def close(self) -> None:
        """Forget all targets, which ends the thread."""
        with self._lock:
            self._targets.clear()
            self._emptied.set()

    def _run(self) -> None:
        deadline = boottime() + LEASE_POLL_S
        finished: dict[Hashable, Callable[[], bool]] = {}
        while targets := self._current_targets():
            now = boottime()  # first, so that a pause of this thread cannot make a renewed lease look expired
            with suppress(OSError):  # a host without free descriptors cannot renew the lease either
                deadline = _read_deadline(self._lease_path)
            if now < deadline:
                finished = {}
                self._emptied.wait(min(deadline - boottime(), LEASE_POLL_S))
                continue
            finished = {key: kill for key, kill in targets.items() if finished.get(key) is kill or not _repeats(kill)}
            self._emptied.wait(_EXPIRED_POLL_S)

    def _current_targets(self) -> dict[Hashable, Callable[[], bool]]:
        """Return a copy of the targets; the thread must end if there is none."""
        with self._lock:
            self._has_thread = bool(self._targets)
            return dict(self._targets)


def _repeats(kill: Callable[[], bool]) -> bool:
    """Kill a target, and return whether that must be repeated."""
    try:
        return kill()
    except OSError:
        return True
