"""Series of figures: the steps into which a period is divided, and how samples and machines are combined.

A *row* has the values of one sample, or of one minute, in the order of its columns.  Averages count a unit that was
absent as zero, so the parts of several machines add up, also in the step in which a unit moves.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from msgspec import Struct

from .values import Amount

#: Seconds for which series are kept, and the seconds that one stored row covers.
KEPT_S = 86_400
MINUTE_S = 60
#: Seconds for which each sample is kept, and the shortest step, which has at least one sample.
RECENT_S = 900
STEP_S_MIN = 10
#: The most steps of a series.
POINTS_MAX = KEPT_S // MINUTE_S

type Row = Sequence[float | None]
type Column = list[Amount | None]


class Rule(Enum):
    """How the values of a column are combined."""

    SHARE = "averaged over all samples of the machine, and added over units"
    LEVEL = "averaged over the samples that have it"
    PEAK = "the highest"
    LOW = "the lowest"
    COUNT = "added"


type Columns = Mapping[str, Rule]

# The order is that of the stored rows: add columns only at the end.
UNIT_COLUMNS: Columns = {
    "cpu": Rule.SHARE,
    "memory_bytes": Rule.SHARE,
    "memory_peak_bytes": Rule.PEAK,
    "memory_limit_bytes": Rule.PEAK,
    "network_in_bytes_per_s": Rule.SHARE,
    "network_out_bytes_per_s": Rule.SHARE,
    "restarts": Rule.COUNT,
}
MACHINE_COLUMNS: Columns = dict.fromkeys(("cpu", "cpus", "memory_bytes", "memory_total_bytes", "load"), Rule.LEVEL)
DISK_COLUMNS: Columns = {"free_bytes": Rule.LOW, "size_bytes": Rule.PEAK}
#: The responses of an application in a second: all, the 5xx, and those in each bucket of
#: ``../ingress/haproxy/response_times.py``.
REQUEST_COLUMNS: Columns = dict.fromkeys(("all", "5xx", *(f"bucket_{number}" for number in range(10))), Rule.SHARE)


class Subject(Struct, frozen=True):
    """Units, of which a template stands for all its instances; none: the machine itself."""

    units: tuple[str, ...] = ()
    #: The application whose requests are wanted. With it, no units do not stand for the machine.
    app: str = ""


class Grid(NamedTuple):
    """Equal steps of time; ``start`` is a Unix time."""

    start: int
    step_s: int
    points: int

    @property
    def end(self) -> int:
        """The end of the last step."""
        return self.start + self.step_s * self.points

    @property
    def times(self) -> list[int]:
        """The start of each step."""
        return list(range(self.start, self.end, self.step_s))


def grid_of(since: float, until: float, points: int, now: float) -> Grid:
    """At most ``points`` steps that cover the kept part of a period.

    Steps begin at multiples of their length, so a graph keeps its shape when it is refreshed.
    """
    since = max(since, now - KEPT_S)
    until = min(until, now)
    if until <= since:
        return Grid(int(since), MINUTE_S, 0)
    unit = STEP_S_MIN if now - since <= RECENT_S + MINUTE_S else MINUTE_S
    step = unit * max(1, math.ceil((until - since) / points / unit))
    last = math.ceil(until / step)
    first = max(int(since // step), last - points)
    return Grid(first * step, step, last - first)


class Part(Struct):
    """What one machine knows of a series: columns by name, and for a machine those of its disks by mount point."""

    series: dict[str, Column] = {}
    disks: dict[str, dict[str, Column]] = {}
    requests: dict[str, Column] = {}  # of an application


def combine(rows: Sequence[Row], columns: Columns, samples: int) -> list[float | None]:
    """One row for several; ``samples``: how many rows the machine itself has in that time."""
    if not rows:
        return [None] * len(columns)
    by_column = zip(*rows, strict=True)
    return [_combined(values, rule, samples) for values, rule in zip(by_column, columns.values(), strict=False)]


def _combined(values: Iterable[float | None], rule: Rule, samples: int) -> float | None:
    seen = [value for value in values if value is not None]
    if not seen:
        return None
    if rule is Rule.PEAK:
        return max(seen)
    if rule is Rule.LOW:
        return min(seen)
    return sum(seen) / (samples if rule is Rule.SHARE else len(seen) if rule is Rule.LEVEL else 1)


def columns_of(steps: Sequence[Sequence[Row]], columns: Columns, samples: Sequence[int]) -> dict[str, Column]:
    """The columns of a series from the rows of each step."""
    rows = [combine(found, columns, count or len(found)) for found, count in zip(steps, samples, strict=True)]
    return {name: [row[index] for row in rows] for index, name in enumerate(columns)}


def add(total: dict[str, Column], part: Mapping[str, Column], columns: Columns) -> None:
    """Add the part of another machine to a series; columns of another length are left out."""
    for name, rule in columns.items():
        ours = total[name]
        theirs = part.get(name, [])
        if len(theirs) == len(ours):
            total[name] = [
                a if b is None else b if a is None else max(a, b) if rule is Rule.PEAK else a + b
                for a, b in zip(ours, theirs, strict=True)
            ]


def rounded(series: Mapping[str, Column]) -> dict[str, Column]:
    """Without the digits that mean nothing."""
    return {
        name: [value and (round(value) if value >= 1000 else round(value, 4)) for value in column]
        for name, column in series.items()
    }
