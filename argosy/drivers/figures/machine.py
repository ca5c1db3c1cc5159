"""Reads the processors, memory and load of this machine (proc(5))."""

from __future__ import annotations

from argosy_core.rules.figures.values import Disk, MachineFigures

from .files import field, read

#: Indexes of idle and iowait among the times of /proc/stat, and their number without those of guests.
_IDLE = 3
_IOWAIT = 4
_TIMES = 8


class MachineReader:
    """Remembers the CPU times of the previous sample."""

    def __init__(self, proc: str = "/proc") -> None:
        self._proc = proc
        self._times: tuple[int, int] | None = None  # busy and all, in ticks

    def read(self, time: float, cpus: int | None, disks: tuple[Disk, ...]) -> MachineFigures:
        """A sample; ``cpus``: the processors that are online."""
        memory = read(f"{self._proc}/meminfo")
        total = field(memory, b"MemTotal:")
        available = field(memory, b"MemAvailable:")
        load = read(f"{self._proc}/loadavg").split()
        busy = self._busy_share()
        return MachineFigures(
            time=time,
            cpu=round(busy * cpus, 3) if busy is not None and cpus else None,
            cpus=cpus,
            memory_bytes=1024 * max(0, total - available) if total and available is not None else None,
            memory_total_bytes=1024 * total if total else None,
            load=float(load[0]) if load else None,
            disks=disks,
        )

    def _busy_share(self) -> float | None:
        times = [int(word) for word in read(f"{self._proc}/stat").partition(b"\n")[0].split()[1 : 1 + _TIMES]]
        before = self._times
        self._times = (sum(times) - times[_IDLE] - times[_IOWAIT], sum(times)) if len(times) == _TIMES else None
        if before is None or self._times is None or self._times[1] <= before[1]:
            return None
        return min(1.0, max(0.0, (self._times[0] - before[0]) / (self._times[1] - before[1])))
