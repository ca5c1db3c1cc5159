"""The fence service: enforces :mod:`argosy.drivers.fence` for the units that systemd runs.

systemd starts it as ``python -I -S argosy/drivers/systemd LEASE_FILE GROUP FOLDER``.  GROUP is the control group of the
fenced units.  FOLDER has the file ``lease``, without which systemd starts none of them, and ``fenced``, which records
when they were signalled.  To stop units, it needs neither the host process nor the bus nor systemd.  It also relays the
notifications of the units (:mod:`argosy.drivers.systemd.notify`).
"""

import os
import select
import signal
import sys
import time
from contextlib import suppress

from kernel.util.atomic_file import write_atomically

from ..fence import KILL_POLL_S, Fence, Stage
from ..machine.processes import members, send_signal
from .notify import Relay

#: Longest time between two reads of the lease file, in seconds.
POLL_S = 0.5
#: Where the unit files of the services are.
FILES = "/run/systemd/system"


def kill_signal(service: str) -> int:
    """KillSignal= of a service, which Argosy writes as a number, by the name of its control group."""
    for name in (service, service.removeprefix("_")):
        try:
            with open(f"{FILES}/{name}", errors="replace") as file:
                return next(int(line.partition("=")[2]) for line in file if line.startswith("KillSignal="))
        except OSError, ValueError, StopIteration:
            continue
    return signal.SIGTERM


def ask_to_stop(group: str) -> None:
    """Send the processes of each service in a control group its KillSignal=."""
    _, services, _ = next(os.walk(group), ("", [], []))
    for service in services:
        send_signal(members(f"{group}/{service}"), kill_signal(service))


class Guard:
    """The fence of all units in a control group."""

    def __init__(self, lease: str, group: str, folder: str) -> None:
        self._fence = Fence(lease)
        self._group = group
        self._permission = f"{folder}/lease"
        self._record = f"{folder}/fenced"
        self._first = 0  # when the units were sent their first signal; microseconds of the monotonic clock

    def pin(self) -> None:
        """Wait for no disk from now on, nor for the journal."""
        os.set_blocking(sys.stdout.fileno(), False)
        self._fence.pin()

    def check(self) -> float:
        """Signal the units if that is due; returns the seconds until the next check."""
        number, text = self._fence.check()
        if number:
            try:
                os.unlink(self._permission)
            except FileNotFoundError:
                pass
        pids = members(self._group) if number else []
        if pids:
            if text:
                with suppress(OSError):  # the journal waits for its disk
                    os.write(sys.stdout.fileno(), f"{text}\n".encode())
            self._record_signal()
            if number == signal.SIGKILL:
                send_signal(pids, number)
                return KILL_POLL_S
            ask_to_stop(self._group)
            return min(self._fence.timeout(), POLL_S)
        if number:  # nothing runs, and nothing can start
            self._fence.rearm()
            return POLL_S
        if self._fence.stage is Stage.RUN:
            self._first = 0
        return min(self._fence.timeout(), POLL_S)

    def _record_signal(self) -> None:
        """Record the times of the first and the last signal, from which the host learns why a unit exited."""
        now = time.monotonic_ns() // 1000
        self._first = self._first or now
        try:
            write_atomically(self._record, f"{self._first} {now}".encode())
        except OSError:
            pass  # a full /run must not prevent the signal


def main() -> None:
    """Run until systemd stops it."""
    lease, group, folder = sys.argv[1:]
    guard = Guard(lease, group, folder)
    relay = Relay(folder)
    guard.pin()
    while True:
        ready, _, _ = select.select(relay.readers(), relay.writers(), [], guard.check())
        relay.serve(ready)
