"""Adds up the usage of processes that have no control group of their own (proc(5))."""

from __future__ import annotations

import os
from collections.abc import Sequence

from .files import read

_TICKS = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
#: Indexes of the fields of /proc/PID/stat after the command name: the parent, utime, cutime, and the end of the times.
_PARENT = 1
_OWN_TIME = 11
_CHILDREN_TIME = 13
_TIMES_END = 15
#: Samples after which all parents are read again, in case a process id was reused between two samples.
RESCAN_SAMPLES = 12


class ProcessTable:
    """The machine's processes by parent.  A sample reads only those that are new, or have lost their parent."""

    def __init__(self) -> None:
        self._parents: dict[int, int] = {}
        self._children: dict[int, list[int]] | None = None
        self._samples = 0

    def next_sample(self) -> None:
        """Read the table again when it is needed."""
        self._children = None
        self._samples += 1
        if self._samples % RESCAN_SAMPLES == 0:
            self._parents = {}

    def descendants(self, root: int) -> list[int]:
        """All processes below ``root``, each after its parent."""
        if self._children is None:
            self._children = self._scan()
        found = list(self._children.get(root, ()))
        for pid in found:
            if pid != root:  # outdated entries may form a cycle
                found += self._children.get(pid, ())
        return found

    def _scan(self) -> dict[int, list[int]]:
        alive = {int(name) for name in os.listdir("/proc") if name.isdigit()}
        known = self._parents
        self._parents = {}
        children: dict[int, list[int]] = {}
        for pid in alive:
            parent = known.get(pid)
            if parent not in alive:
                fields = _stat(pid)
                parent = int(fields[_PARENT]) if fields else 0
            self._parents[pid] = parent
            children.setdefault(parent, []).append(pid)
        return children


def _stat(pid: int) -> list[bytes]:
    return read(f"/proc/{pid}/stat").rpartition(b")")[2].split(None, _TIMES_END)


def cpu_s(pids: Sequence[int], reaper: int = 0) -> float:
    """The CPU time of processes, and of those that have ended and that they or ``reaper`` have waited for.

    Parents must come first: a child that ends meanwhile is then missed once, instead of being counted twice.
    """
    ticks = sum(map(int, _stat(reaper)[_CHILDREN_TIME:_TIMES_END])) if reaper else 0
    return (ticks + sum(int(time) for pid in pids for time in _stat(pid)[_OWN_TIME:_TIMES_END])) / _TICKS


def memory_bytes(pids: Sequence[int]) -> int | None:
    """The private memory of each process, and the shared memory of the one with the most: workers map the same files.

    The exact figure, from ``smaps_rollup``, would make the kernel walk all page tables.
    """
    sizes = [(int(fields[1]), int(fields[2])) for pid in pids if (fields := read(f"/proc/{pid}/statm").split())]
    if not sizes:
        return None
    return _PAGE_BYTES * (sum(resident - shared for resident, shared in sizes) + max(shared for _, shared in sizes))
