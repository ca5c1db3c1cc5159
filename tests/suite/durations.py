"""The measured durations of the tests; ``python -m tests.suite.durations RECORD...`` updates them.

They order the tests of a run, and count against the budget of ``make test``.  They never decide whether a test runs.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import NamedTuple

from . import results
from .targets import Target

TABLE = Path(__file__).with_suffix(".tsv")
#: The tests of a target that stay below both of these times share one row.
LISTED_WALL_S = 10.0
LISTED_CPU_S = 0.3
#: The CPU time that ``make test`` may use.
QUICK_BUDGET_S = 270


class Duration(NamedTuple):
    wall_s: float = 0.0
    cpu_s: float = 0.0
    #: The target in whose run it was measured.
    target: Target = Target.QUICK


def read(table: Path = TABLE) -> dict[str, Duration]:
    rows = (line.split("\t") for line in table.read_text().splitlines()[1:])
    return {test: Duration(float(wall_s), float(cpu_s), Target(target)) for wall_s, cpu_s, target, test in rows}


def cpu_s_of(target: Target, measured: dict[str, Duration]) -> float:
    return sum(duration.cpu_s for duration in measured.values() if duration.target is target)


def update(records: list[Path], table: Path = TABLE) -> None:
    """Replace the rows of each target that has run to its end.  A record is named after its target."""
    known = read(table)
    for record in records:
        ran = results.read(record)
        if results.COMPLETE in ran:
            target = Target(record.stem)
            known = {test: duration for test, duration in known.items() if duration.target is not target}
            known |= _rows_of(target, [result for result in ran.values() if result.outcome == "passed"])
    rows = (f"{row.wall_s:.0f}\t{row.cpu_s:.1f}\t{row.target}\t{test}\n" for test, row in sorted(known.items()))
    table.write_text("".join(["wall_s\tcpu_s\ttarget\ttest\n", *rows]))


def _rows_of(target: Target, passed: list[results.Result]) -> dict[str, Duration]:
    rows = {
        result.test: Duration(result.wall_s, result.cpu_s, target)
        for result in passed
        if result.wall_s >= LISTED_WALL_S or result.cpu_s >= LISTED_CPU_S
    }
    rest_s = sum(result.cpu_s for result in passed if result.test not in rows)
    return rows | {f"(the rest of make {target})": Duration(0.0, rest_s, target)}


if __name__ == "__main__":
    update([Path(name) for name in sys.argv[1:]])
    for one in Target:
        print(f"make {one:14}{cpu_s_of(one, read()):6.0f} s of CPU time")
