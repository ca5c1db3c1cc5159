"""The measured durations of the tests; ``python -m tests.suite.durations RECORD...`` updates them.

A slow test has a row of its own.  The quick tests and the shared fixtures of a folder have one row for each target.
"""

from __future__ import annotations

import sys
from collections import Counter
from pathlib import Path, PurePath
from typing import NamedTuple

from . import results

TABLE = Path(__file__).with_suffix(".tsv")
#: A test that stays below both has no row of its own.
LISTED_WALL_S, LISTED_CPU_S = 10.0, 0.3
#: The targets that together run every test once.  Their records are named after them.
MERGE, THOROUGH = TARGETS = "test", "test-thorough"


class Duration(NamedTuple):
    wall_s: float = 0.0
    #: Without the setup of shared fixtures.
    cpu_s: float = 0.0


def read(table: Path = TABLE) -> dict[str, Duration]:
    rows = (line.split("\t") for line in table.read_text().splitlines()[1:])
    return {test: Duration(float(wall_s), float(cpu_s)) for wall_s, cpu_s, test in rows}


def rest_of(target: str) -> str:
    """How the name of a folder's row for a target ends."""
    return f"::(the rest in make {target})"


def update(records: list[Path], table: Path = TABLE) -> None:
    """Take over the durations of the tests that passed, and forget those of tests that are gone.

    Only the record of a whole target replaces the rows of folders, and only those of both show which tests exist.
    """
    known, found = read(table), {record: results.read(record) for record in records}
    whole = {path.stem: ran for path, ran in found.items() if path.stem in TARGETS and results.COMPLETE in ran}
    if len(whole) == len(TARGETS):
        known = {test: one for test, one in known.items() if any(test in ran for ran in whole.values())}
    for ran in found.values():
        known |= {one.test: _own(one) for one in ran.values() if one.outcome == "passed"}
    for target, ran in whole.items():
        known = {test: one for test, one in known.items() if not test.endswith(rest_of(target))}
        known |= {f"{folder}/{rest_of(target)}": Duration(cpu_s=cpu_s) for folder, cpu_s in _rests(ran).items()}
    rows = (
        f"{one.wall_s:.0f}\t{one.cpu_s:.1f}\t{test}\n"
        for test, one in sorted(known.items())
        if _is_listed(one) and (TABLE.parents[2] / test.partition("::")[0]).exists()
    )
    table.write_text("".join(["wall_s\tcpu_s\ttest\n", *rows]))


def _own(result: results.Result) -> Duration:
    return Duration(result.wall_s, result.cpu_s - result.shared_cpu_s)


def _is_listed(duration: Duration) -> bool:
    return duration.wall_s >= LISTED_WALL_S or duration.cpu_s >= LISTED_CPU_S


def _rests(ran: dict[str, results.Result]) -> Counter[PurePath]:
    """The CPU time of each folder that is in no test's row."""
    rests: Counter[PurePath] = Counter()
    for one in ran.values():
        rests[PurePath(one.test.partition("::")[0]).parent] += one.shared_cpu_s if _is_listed(_own(one)) else one.cpu_s
    return rests


if __name__ == "__main__":
    update([Path(name) for name in sys.argv[1:]])
