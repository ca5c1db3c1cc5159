"""The series of one machine: every sample of the last minutes in memory, and a row a minute on disk."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from pathlib import Path
from sys import intern

from argosy_core.rules.figures import series
from argosy_core.rules.figures.series import (
    DISK_COLUMNS,
    MACHINE_COLUMNS,
    MINUTE_S,
    RECENT_S,
    REQUEST_COLUMNS,
    STEP_S_MIN,
    UNIT_COLUMNS,
    Column,
    Columns,
    Grid,
    Part,
    Row,
    Subject,
)
from argosy_core.rules.figures.values import DISKS_MAX, MachineFigures, UnitFigures

from .rings import WIDTH, Rings, pack, unpack

#: Names of series: a unit's is its own, which has a suffix; a disk's is its mount point.
MACHINE = "machine"
_UNSEEN = UnitFigures()
#: The requests of an application need two rows, and so two series. Their names end with these, as no unit's does.
_REQUEST_SERIES: dict[str, Columns] = {
    ".requests": dict(list(REQUEST_COLUMNS.items())[:WIDTH]),
    ".slow-requests": dict(list(REQUEST_COLUMNS.items())[WIDTH:]),
}


def _columns(name: str) -> Columns:
    if not name.startswith("/") and (suffix := name[name.rfind(".") :]) in _REQUEST_SERIES:
        return _REQUEST_SERIES[suffix]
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

    def add(
        self,
        machine: MachineFigures,
        units: Mapping[str, UnitFigures],
        restarts: Mapping[str, int],
        requests: Mapping[str, Row] | None = None,
    ) -> None:
        """Add a sample. ``requests`` has a row of ``REQUEST_COLUMNS`` for each application that has had any."""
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
        for app, rates in (requests or {}).items():
            halves = zip(_REQUEST_SERIES, (rates[:WIDTH], rates[WIDTH:]), strict=True)
            rows |= {app + suffix: half for suffix, half in halves if any(half)}
        self._recent.append((now, {intern(name): pack(0, row) for name, row in rows.items()}))

    def flush(self) -> None:
        """Store the minute of the last sample."""
        if samples := self._samples(self._minute):
            names = dict.fromkeys(name for sample in samples for name in sample)
            self._rings.write(self._minute, {name: self._minute_row(name, samples) for name in names})

    def read(self, subject: Subject, grid: Grid) -> Part:
        """A series; that of units has no columns if none of them was here."""
        counts = [len(rows) for rows in self._steps(MACHINE, grid)]
        requests = self._requests(subject.app, grid, counts) if subject.app else {}
        if subject.app and not subject.units:
            return Part(requests=requests)
        names = self._rings.names().union(*(sample for _, sample in self._recent))
        if not subject.units:
            disks = {name: self._read([name], grid, counts) for name in sorted(names) if name.startswith("/")}
            shown = [(name, columns) for name, columns in disks.items() if columns][: 2 * DISKS_MAX]
            return Part(self._read([MACHINE], grid, counts), dict(shown))
        wanted = set(subject.units)
        units = [
            name for name in names if _columns(name) is UNIT_COLUMNS and not wanted.isdisjoint((name, _template(name)))
        ]
        return Part(self._read(units, grid, counts), requests=requests)

    def _requests(self, app: str, grid: Grid, counts: list[int]) -> dict[str, Column]:
        """A sample without a row has seen no requests, but nothing is known about a step without samples."""
        total: dict[str, Column] = {name: [0.0 if count else None for count in counts] for name in REQUEST_COLUMNS}
        for suffix, columns in _REQUEST_SERIES.items():
            series.add(total, self._read([app + suffix], grid, counts), columns)
        return total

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
