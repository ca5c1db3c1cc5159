"""The series of one machine: every sample of the last minutes in memory, and a row a minute on disk."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from pathlib import Path
from sys import intern

from fleet.figures import series
from fleet.figures.series import (
    DISK_COLUMNS,
    MACHINE_COLUMNS,
    MINUTE_S,
    RECENT_S,
    STEP_S_MIN,
    UNIT_COLUMNS,
    Column,
    Columns,
    Grid,
    Part,
    Row,
    Subject,
)
from fleet.figures.values import DISKS_MAX, MachineFigures, UnitFigures

from .rings import Rings, pack, unpack

#: Names of series: a unit's is its own, which has a suffix; a disk's is its mount point.
MACHINE = "machine"
_UNSEEN = UnitFigures()


def _columns(name: str) -> Columns:
    return MACHINE_COLUMNS if name == MACHINE else DISK_COLUMNS if name.startswith("/") else UNIT_COLUMNS


def _template(unit: str) -> str:
    prefix, at, rest = unit.partition("@")
    return f"{prefix}@.{rest.rpartition('.')[2]}" if at else unit


class Archive:
    """It blocks, and is for one thread."""

    def __init__(self, folder: Path) -> None:
        self._rings = Rings(folder)
        self._recent: deque[tuple[float, dict[str, bytes]]] = deque()  # the time, and the rows by series
        self._minute = 0  # that of the last sample, which is not stored yet

    def add(self, machine: MachineFigures, units: Mapping[str, UnitFigures], restarts: Mapping[str, int]) -> None:
        """Add a sample."""
        now = machine.time
        if int(now // MINUTE_S) != self._minute:
            self.flush()
            self._minute = int(now // MINUTE_S)
        if not self._recent and (earlier := self._rings.written_in(self._minute)):  # by the previous host process
            self._recent.append((self._minute * MINUTE_S, {name: pack(0, row) for name, row in earlier.items()}))
        if self._recent and now < self._recent[-1][0]:  # the clock was set back
            self._recent.clear()
        while self._recent and self._recent[0][0] < (now - RECENT_S) // MINUTE_S * MINUTE_S:
            self._recent.popleft()
        rows: dict[str, Row] = {
            MACHINE: (machine.cpu, machine.cpus, machine.memory_bytes, machine.memory_total_bytes, machine.load)
        }
        rows |= {disk.path: (disk.free_bytes, disk.size_bytes) for disk in machine.disks}
        for unit, count in restarts.items():
            if count or unit in units:
                one = units.get(unit, _UNSEEN)
                memory = one.memory_bytes, one.memory_bytes, one.memory_limit_bytes
                rows[unit] = one.cpu, *memory, one.network_in_bytes_per_s, one.network_out_bytes_per_s, count
        self._recent.append((now, {intern(name): pack(0, row) for name, row in rows.items()}))

    def flush(self) -> None:
        """Store the minute of the last sample."""
        if samples := self._samples(self._minute):
            names = dict.fromkeys(name for sample in samples for name in sample)
            self._rings.write(self._minute, {name: self._minute_row(name, samples) for name in names})

    def read(self, subject: Subject, grid: Grid) -> Part:
        """A series; that of units has no columns if none of them was here."""
        counts = [len(rows) for rows in self._steps(MACHINE, grid)]
        names = self._rings.names().union(*(sample for _, sample in self._recent))
        if not subject.units:
            disks = {name: self._read([name], grid, counts) for name in sorted(names) if name.startswith("/")}
            shown = [(name, columns) for name, columns in disks.items() if columns][: 2 * DISKS_MAX]
            return Part(self._read([MACHINE], grid, counts), dict(shown))
        wanted = set(subject.units)
        units = [
            name for name in names if _columns(name) is UNIT_COLUMNS and not wanted.isdisjoint((name, _template(name)))
        ]
        return Part(self._read(units, grid, counts))

    def _read(self, names: list[str], grid: Grid, counts: list[int]) -> dict[str, Column]:
        total: dict[str, Column] = {}
        for name in names:  # one at a time: all rows of a thousand units would take half a gigabyte
            if any(steps := self._steps(name, grid)):
                part = series.columns_of(steps, _columns(name), counts)
                if total:
                    series.add(total, part, _columns(name))
                total = total or part
        return total

    def _steps(self, name: str, grid: Grid) -> list[list[Row]]:
        steps: list[list[Row]] = [[] for _ in range(grid.points)]
        rows = self._by_minute(name, grid) if grid.step_s % MINUTE_S == 0 else self._by_sample(name, grid)
        for time, row in rows:
            if grid.start <= time < grid.end:
                steps[int((time - grid.start) // grid.step_s)].append(row)
        return steps

    def _stored(self, name: str, grid: Grid) -> dict[int, Row]:
        return self._rings.read(name, grid.start // MINUTE_S, grid.end // MINUTE_S + 1)

    def _by_minute(self, name: str, grid: Grid) -> Iterator[tuple[float, Row]]:
        rows = self._stored(name, grid)
        samples = self._samples(self._minute)
        if any(name in sample for sample in samples):
            rows[self._minute] = self._minute_row(name, samples)
        return ((minute * MINUTE_S, row) for minute, row in rows.items())

    def _by_sample(self, name: str, grid: Grid) -> Iterator[tuple[float, Row]]:
        """The samples in memory; for the time before, such as that of the previous host process, the stored rows."""
        first = self._recent[0][0] // MINUTE_S if self._recent else grid.end
        for minute, row in self._stored(name, grid).items():
            for second in range(0, MINUTE_S, STEP_S_MIN) if minute < first else ():
                is_repeated = second and _columns(name) is UNIT_COLUMNS
                yield minute * MINUTE_S + second, [*row[:-1], 0] if is_repeated else row  # restarts count once
        yield from ((time, unpack(sample[name])) for time, sample in self._recent if name in sample)

    def _samples(self, minute: int) -> list[dict[str, bytes]]:
        return [sample for time, sample in self._recent if time // MINUTE_S == minute]

    @staticmethod
    def _minute_row(name: str, samples: list[dict[str, bytes]]) -> Row:
        """As it is read from a ring."""
        rows = [unpack(sample[name]) for sample in samples if name in sample]
        return unpack(pack(0, series.combine(rows, _columns(name), len(samples))))
