"""Looks in the kernel's log for processes that the OOM killer has ended.

A control group counts such kills, but a unit may have none, systemd reads the count only in cgroup v2, and the
engine misses it if the container ends at once.  The kernel logs a kill before the process can exit.  Reading the log
usually takes root.  Shims use this module, so it needs only the standard library.
"""

import os
import time

#: Seconds for which a kill explains an exit; more by a share of the uptime, because the log's clock drifts.
RECENT_S = 60.0
DRIFT = 0.001
#: Kills that are remembered.
KILLS_MAX = 1000
_KILLED = b": Killed process "
_GROUP = b",task_memcg="


class KernelLog:
    """Reads each record of the log once (Documentation/ABI/testing/dev-kmsg)."""

    def __init__(self, path: str = "/dev/kmsg") -> None:
        self._path = path
        self._descriptor = -1
        self._kills: list[tuple[float, int, bytes]] = []  # the time, and the process or its control group

    def was_killed(self, pid: int, container: str = "", age_s: float = float("inf")) -> bool:
        """Whether this process, or one of this container, has just been killed for memory.

        ``age_s`` are the seconds since the container was last started. An earlier kill has ended an earlier run.
        """
        self._read()
        now = time.monotonic()
        return any(
            (pid and victim == pid) or (container and container.encode() in group and now - moment < age_s)
            for moment, victim, group in self._kills
            if now - moment < RECENT_S + DRIFT * now
        )

    def _read(self) -> None:
        while True:
            try:
                if self._descriptor < 0:
                    self._descriptor = os.open(self._path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
                records = os.read(self._descriptor, 8192)
            except BrokenPipeError:  # records were overwritten; the next read continues with the oldest
                continue
            except OSError:  # there are no more, or they may not be read
                return
            if not records:
                return
            for record in records.splitlines():
                self._note(record)

    def _note(self, record: bytes) -> None:
        head, _, text = record.partition(b";")
        if text.startswith(b"oom-kill:"):
            pid = 0
            group = text.partition(_GROUP)[2].partition(b",")[0]
        elif (number := text.partition(_KILLED)[2].partition(b" ")[0]).isdigit():
            pid = int(number)
            group = b""
        else:
            return
        fields = head.split(b",")
        if fields[0].isdigit() and int(fields[0]) < 8:  # only the kernel itself has the facility 0
            self._kills = [*self._kills[1 - KILLS_MAX :], (int(fields[2]) / 1e6, pid, group)]


KERNEL_LOG = KernelLog()
