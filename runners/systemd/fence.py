"""Ends the machine's fenced units when its lease is over, also if the host process is frozen or dead.

A program of its own, run by systemd as ``python -I -S runners/systemd LEASE_FILE GROUP FOLDER``: the
control group of the units, and the directory with ``lease``, without which systemd starts none of them, and
``fenced``, which says when they were sent signals.  It needs no host process, no bus and no systemd.
It also receives the messages of the units (:mod:`runners.systemd.notify`).
"""

import os
import select
import signal
import sys
import time

from runners.shim.fence import Fence

from .notify import Relay

#: Seconds between two looks at processes that are being killed, and at the lease.
KILLING_S, LOOK_S = 0.02, 0.5
#: Where the unit files of the services are.
FILES = "/run/systemd/system"


def members(group: str) -> list[int]:
    """All processes in a control group and below it."""
    found: list[int] = []
    for folder, _, _ in os.walk(group):
        try:
            with open(f"{folder}/cgroup.procs") as file:
                found += map(int, file)
        except OSError:
            continue  # it has just been removed
    return found


def kill_signal(service: str) -> int:
    """KillSignal= of a service, which Argosy writes as a number, by the name of its control group."""
    for name in (service, service.removeprefix("_")):
        try:
            with open(f"{FILES}/{name}", errors="replace") as file:
                return next(int(line.partition("=")[2]) for line in file if line.startswith("KillSignal="))
        except (OSError, ValueError, StopIteration):
            continue
    return signal.SIGTERM


def ask_to_stop(group: str) -> None:
    """Send the processes of each service in a control group its KillSignal=."""
    _, services, _ = next(os.walk(group), ("", [], []))
    for service in services:
        end(members(f"{group}/{service}"), kill_signal(service))


def end(pids: list[int], number: int) -> None:
    """Send a signal to processes."""
    for pid in pids:
        try:
            os.kill(pid, number)
            if number != signal.SIGKILL:
                os.kill(pid, signal.SIGCONT)
        except OSError:
            pass  # it has just ended


class Guard:
    """The fence of all units in a control group."""

    def __init__(self, lease: str, group: str, folder: str) -> None:
        self._fence = Fence(lease)
        self._group = group
        self._permission, self._record = f"{folder}/lease", f"{folder}/fenced"
        self._first = 0  # when the units were sent their first signal; microseconds of the monotonic clock

    def check(self) -> float:
        """End the units if that is due; returns the seconds until the next look."""
        number, text = self._fence.check()
        if number:
            try:
                os.unlink(self._permission)
            except FileNotFoundError:
                pass
        pids = members(self._group) if number else []
        if pids:
            if text:
                print(text, flush=True)
            self._note()
            if number == signal.SIGKILL:
                end(pids, number)
                return KILLING_S
            ask_to_stop(self._group)
            return min(self._fence.patience(), LOOK_S)
        if number:  # nothing runs, and nothing can start
            self._fence.stage = 0
            return LOOK_S
        if self._fence.stage == 0:
            self._first = 0
        return min(self._fence.patience(), LOOK_S)

    def _note(self) -> None:
        """Write down that the units are sent a signal now."""
        now = time.monotonic_ns() // 1000
        self._first = self._first or now
        with open(f"{self._record}.new", "w") as file:
            file.write(f"{self._first} {now}")
        os.replace(f"{self._record}.new", self._record)


def main() -> None:
    """Run until systemd stops it."""
    lease, group, folder = sys.argv[1:]
    guard, relay = Guard(lease, group, folder), Relay(folder)
    while True:
        ready, _, _ = select.select(relay.readers(), relay.writers(), [], guard.check())
        relay.serve(ready)
