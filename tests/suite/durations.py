"""The measured durations of the tests; ``python -m tests.suite.durations RECORD...`` updates them.

CPU times are converted to those of the processor that the table was begun on.  A slow test has a row of its own.  The
quick tests and the shared fixtures have one row for each target: for each real test file, and each other folder.
"""

from __future__ import annotations

import statistics
import sys
from collections import Counter
from pathlib import Path, PurePath
from typing import NamedTuple

from . import results
from .targets import QUICK_CPU_S, REAL, REAL_CPU_S, Target, target_of

TABLE = Path(__file__).with_suffix(".tsv")
#: A test that stays below this wall time and `LISTED_CPU_S` has no row of its own.
LISTED_WALL_S = 10.0
LISTED_CPU_S = REAL_CPU_S
#: The number of known tests that records must contain to tell the speed of their processor.
_COMPARED_MIN = 20


class Duration(NamedTuple):
    wall_s: float = 0.0
    #: Without the setup of shared fixtures.
    cpu_s: float = 0.0
    #: The target whose budget it counts against.
    target: Target = Target.QUICK


def read(table: Path = TABLE) -> dict[str, Duration]:
    rows = (line.split("\t") for line in table.read_text().splitlines()[1:])
    return {test: Duration(float(wall_s), float(cpu_s), Target(target)) for wall_s, cpu_s, target, test in rows}


def rest_of(target: Target) -> str:
    """Return the end of the name of a folder's or file's row for a target."""
    return f"::(the rest in make {target})"


def update(records: list[Path], table: Path = TABLE) -> None:
    """Take over the durations of the tests that passed, and forget those of tests that are gone.

    Only the record of a whole target, which is named after it, replaces the rows of folders and files.  Other records
    add the rows that are missing, so that a new file of real tests can be recorded by running it alone.
    """
    known = read(table)
    found = {record: results.read(record) for record in records}
    whole = {path.stem: ran for path, ran in found.items() if path.stem in tuple(Target) and results.COMPLETE in ran}
    slowness = _slowness([result for ran in found.values() for result in ran.values()], known)
    for target, ran in whole.items():
        known = {test: duration for test, duration in known.items() if duration.target != target or test in ran}
    for ran in found.values():
        tests = [result for result in ran.values() if result.test != results.COMPLETE]
        known |= {result.test: _own(result, slowness) for result in tests if result.outcome == "passed"}
        known = _rests([result for result in tests if result.outcome in ("passed", "skipped")], slowness) | known
    rows = (
        f"{duration.wall_s:.0f}\t{duration.cpu_s:.1f}\t{duration.target}\t{test}\n"
        for test, duration in sorted(known.items())
        if _is_listed(duration) or test.endswith(rest_of(duration.target))
        if (TABLE.parents[2] / test.partition("::")[0]).exists()
    )
    table.write_text("".join(["wall_s\tcpu_s\ttarget\ttest\n", *rows]))


def unrecorded(tests: list[results.Result], known: dict[str, Duration]) -> dict[str, float]:
    """Return the expensive tests that have no row, with their cost in the table's units. The costliest is first."""
    slowness = _slowness(tests, known)
    new = [result for result in tests if result.outcome == "passed" and result.test not in known]
    costs = Counter({result.test: _own(result, slowness).cpu_s for result in new})
    return {test: cpu_s for test, cpu_s in costs.most_common() if cpu_s >= QUICK_CPU_S}


def total_s(tests: list[results.Result], known: dict[str, Duration]) -> float:
    """Return the cost of a run in the table's units."""
    return sum(result.cpu_s for result in tests) / _slowness(tests, known)


def _slowness(tests: list[results.Result], known: dict[str, Duration]) -> float:
    """Return the factor by which known tests were slower than in the table.  Real tests vary too much to count."""
    ratios = [
        (result.cpu_s - result.shared_cpu_s) / known[result.test].cpu_s
        for result in tests
        if result.outcome == "passed" and not result.test.startswith(REAL)
        if known.get(result.test, Duration()).cpu_s >= LISTED_CPU_S
    ]
    return statistics.median(ratios) if len(ratios) >= _COMPARED_MIN else 1.0


def _own(result: results.Result, slowness: float) -> Duration:
    """Return a test's own cost.  A new test first runs before each merge, and that cost may then move it.

    A real test never moves back by itself: its own cost leaves out the cluster that the merge check would have to start.
    """
    cpu_s = round((result.cpu_s - result.shared_cpu_s) / slowness, 1)
    if result.target is Target.THOROUGH and result.test.startswith(REAL):
        cpu_s = max(cpu_s, REAL_CPU_S)
    target = target_of(result.test, cpu_s, is_marked_thorough=result.target is Target.THOROUGH)
    return Duration(result.wall_s, cpu_s, target)


def _is_listed(duration: Duration) -> bool:
    return duration.wall_s >= LISTED_WALL_S or duration.cpu_s >= LISTED_CPU_S


def _rests(tests: list[results.Result], slowness: float) -> dict[str, Duration]:
    """Add up the CPU time that is in no test's row."""
    sums: Counter[tuple[str, Target]] = Counter()
    for result in tests:
        file = result.test.partition("::")[0]
        place = file if file.startswith(REAL) else f"{PurePath(file).parent}/"
        cpu_s = result.shared_cpu_s if _is_listed(_own(result, slowness)) else result.cpu_s
        sums[place, result.target] += cpu_s / slowness
    return {place + rest_of(target): Duration(0.0, cpu_s, target) for (place, target), cpu_s in sums.items()}


if __name__ == "__main__":
    update([Path(name) for name in sys.argv[1:]])
