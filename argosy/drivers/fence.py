"""The fence: stops exclusive units before the machine's lease ends, so that none runs twice.

The host process writes two deadlines into the lease file whenever it renews the lease: when to stop units, and when to
kill them.  Shims, the container guard and the fence service of systemd read that file, so they work while the host
process is frozen or dead.  They run without ``site-packages``: this module needs only the standard library.  Their
earlier versions outlive an upgrade, so the format of the deadlines must not change.  None of them may wait for a
disk between a deadline and its signal: see docs/decisions/failover.md#the-fence-waits-for-no-disk.
"""

from __future__ import annotations

import mmap
import os
import signal
import struct
import time
from collections.abc import Callable
from enum import IntEnum

from .machine.resident import stay_resident

#: The lease file: when to stop and when to kill, in seconds of :func:`boottime`.
LEASE = struct.Struct("<dd")
#: What may follow, and no fence reads: the Unix time until which the host's store is known to be complete.
_COMPLETE_AT = struct.Struct("<d")
#: Longest time between two reads of the file, in seconds: a long lease may be replaced by one that stops units after
#: 2.8 s.
LEASE_POLL_S = 2.0
#: Shortest time between two reads, which is also the interval at which SIGKILL is repeated.
KILL_POLL_S = 0.02
#: Seconds after which the exit of a unit that survived its stop signal is no longer attributed to the fence.
FENCE_S_MAX = 90.0


class Stage(IntEnum):
    """What the lease demands of exclusive units."""

    RUN = 0
    STOP = 1
    KILL = 2


def boottime() -> float:
    """The clock of the lease.  Unlike the monotonic clock, it advances while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class LeaseFile:
    """The machine's lease file.  One that is missing or damaged stands for a lease that has expired."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = path
        self._is_pinned = False
        self._mapped: tuple[os.stat_result, mmap.mmap] | None = None

    def pin(self) -> None:
        """From now on, read the file without its disk, and keep this process in memory.

        The file's page is mapped and locked.  That also keeps its path in the kernel's cache, where ``stat`` finds it.
        Symbolic links are not kept there, so they are resolved now.
        """
        self._path = os.path.realpath(self._path)
        self._is_pinned = True
        self._deadlines()

    def renew(
        self, stop_in: float, kill_in: float, passed: Callable[[], float] = lambda: 0.0, complete_at: float = 0.0
    ) -> None:
        """Set the deadlines, in seconds from now less those that have ``passed``.

        That is asked after the clock was read, so a pause of this thread cannot postpone the deadlines.  The file is
        overwritten in place, which works on a full disk.
        """
        now = boottime() - passed()
        note = _COMPLETE_AT.pack(complete_at) if complete_at else b""
        handle = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            os.pwrite(handle, LEASE.pack(now + stop_in, now + kill_in) + note, 0)
        finally:
            os.close(handle)

    def complete_at(self) -> float:
        """The last such time that a renewal has saved, or 0."""
        try:
            with open(self._path, "rb") as file:
                return float(_COMPLETE_AT.unpack_from(file.read(), LEASE.size)[0])
        except OSError, struct.error:
            return 0.0

    def _deadlines(self) -> tuple[float, float]:
        try:
            stop_at, kill_at = LEASE.unpack(self._read_mapped() if self._is_pinned else self._read())
        except OSError, ValueError, struct.error:
            return 0.0, 0.0
        return stop_at, kill_at

    def _read(self) -> bytes:
        with open(self._path, "rb") as file:
            return file.read(LEASE.size)

    def _read_mapped(self) -> bytes:
        status = os.stat(self._path)
        mapped = self._mapped
        if status.st_size < LEASE.size:
            return b""
        if mapped is None or not os.path.samestat(status, mapped[0]):
            with open(self._path, "rb") as file:
                try:
                    page = mmap.mmap(file.fileno(), LEASE.size, prot=mmap.PROT_READ)
                except OSError:  # a file system that cannot map files
                    return file.read(LEASE.size)
                mapped = self._mapped = os.fstat(file.fileno()), page
            stay_resident()
        while (data := mapped[1][:]) != mapped[1][:]:
            continue  # it is being renewed
        return data

    def stage(self) -> Stage:
        """What is due now."""
        stop_at, kill_at = self._deadlines()
        now = boottime()
        return Stage.KILL if now >= kill_at else Stage.STOP if now >= stop_at else Stage.RUN

    def is_over(self) -> bool:
        """Whether exclusive units may no longer start."""
        return self.stage() is not Stage.RUN

    def seconds_to_kill(self) -> float:
        """Seconds until units must be killed; negative afterwards."""
        return self._deadlines()[1] - boottime()

    def timeout(self, enforced: Stage) -> float:
        """Seconds for which a process that has enforced this stage may sleep."""
        stop_at, kill_at = self._deadlines()
        deadline = stop_at if enforced is Stage.RUN else kill_at
        return min(max(deadline - boottime(), KILL_POLL_S), LEASE_POLL_S)


class Fence:
    """Decides which signal a group of processes gets: SIGTERM once, then SIGKILL until none is left.

    ``path`` names the lease file, or is ``-`` for a unit that does not stop with the lease.
    """

    def __init__(self, path: str) -> None:
        self.is_on = path != "-"
        self.stage = Stage.RUN  # the last one that was enforced
        self.signalled = False  # exits are attributed to the fence until the owner resets this
        self._lease = LeaseFile(path)
        self._renewed_at = 0.0

    def pin(self) -> None:
        """See :meth:`LeaseFile.pin`; for the program that enforces the fence."""
        self._lease.pin()

    def is_over(self) -> bool:
        """Whether nothing may be started."""
        return self.is_on and self._lease.is_over()

    def timeout(self) -> float:
        """Seconds until :meth:`check` must be called again."""
        return self._lease.timeout(self.stage)

    def check(self) -> tuple[int, str]:
        """The signal that is due now for all processes, or 0, and a line for the log, which may be empty."""
        due = self._lease.stage()
        before = self.stage
        if due is Stage.KILL:
            self.stage = due
            self.signalled = True
            return signal.SIGKILL, "" if before is due else "the machine's lease is over: killed"
        if due is Stage.STOP and before is Stage.RUN:
            self.stage = due
            self.signalled = True
            return signal.SIGTERM, "the machine's lease runs out: stopping"
        if due is Stage.RUN and before is not Stage.RUN:
            self.stage, self._renewed_at = due, boottime()
        return 0, ""

    def rearm(self) -> None:
        """Begin with SIGTERM again; call it when no process is left."""
        self.stage = Stage.RUN

    def mark(self) -> dict[str, bool]:
        """The field that an event has if the fence caused the exit that it reports."""
        has_survived = self.stage is Stage.RUN and boottime() - self._renewed_at > FENCE_S_MAX
        return {"fenced": True} if self.signalled and not has_survived else {}
