"""The CPU time that each target may use; ``python -m tests.suite.budgets`` compares it with the recorded durations."""

from __future__ import annotations

from pathlib import Path

from . import durations
from .durations import Duration
from .targets import REAL, Target

#: Seconds as in the table of durations; a 2 GHz Xeon takes up to 1.8 times as long.
BUDGETS_S = {"make test": 270, ".ci/run": 2530, "make test-all": 16750}


def recorded_s(measured: dict[str, Duration]) -> dict[str, float]:
    """Add up the CPU time of each command that has a budget."""
    sums = dict.fromkeys(Target, 0.0)
    for duration in measured.values():
        sums[duration.target] += duration.cpu_s
    return {
        "make test": sums[Target.QUICK],
        ".ci/run": sums[Target.QUICK] + sums[Target.SLOW],
        "make test-all": sum(sums.values()),
    }


def unrecorded_files(measured: dict[str, Duration], root: Path) -> list[str]:
    """List the files of real tests that no budget accounts for."""
    recorded = {test.partition("::")[0] for test in measured}
    files = {str(file.relative_to(root)) for folder in REAL for file in (root / folder).rglob("test_*.py")}
    return sorted(files - recorded)


if __name__ == "__main__":
    for command, cpu_s in recorded_s(durations.read()).items():
        print(f"{command:14}{cpu_s:6.0f} of {BUDGETS_S[command]:5} s of CPU time")
