"""Measured durations of the slow tests; ``python -m tests.suite.durations RECORD...`` updates them."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import NamedTuple

from . import results

TABLE = Path(__file__).with_suffix(".tsv")
#: The table leaves out tests that stay below both.
LISTED_WALL_S, LISTED_CPU_S = 10.0, 0.5


class Duration(NamedTuple):
    wall_s: float = 0.0
    #: Without the setup of shared fixtures.
    cpu_s: float = 0.0


def read(table: Path = TABLE) -> dict[str, Duration]:
    rows = (line.split("\t") for line in table.read_text().splitlines()[1:])
    return {test: Duration(float(wall_s), float(cpu_s)) for wall_s, cpu_s, test in rows}


def update(records: list[Path], table: Path = TABLE) -> None:
    """Take over the durations of the tests that passed, and forget those of files that are gone."""
    known = read(table)
    for record in records:
        passed = (one for one in results.read(record).values() if one.outcome == "passed")
        known |= {one.test: Duration(one.wall_s, one.cpu_s - one.shared_cpu_s) for one in passed}
    rows = (
        f"{wall_s:.0f}\t{cpu_s:.1f}\t{test}\n"
        for test, (wall_s, cpu_s) in sorted(known.items())
        if (wall_s >= LISTED_WALL_S or cpu_s >= LISTED_CPU_S) and (TABLE.parents[2] / test.partition("::")[0]).exists()
    )
    table.write_text("".join(["wall_s\tcpu_s\ttest\n", *rows]))


if __name__ == "__main__":
    update([Path(name) for name in sys.argv[1:]])
