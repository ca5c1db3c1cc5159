"""``make test`` stays within its budget, and the table accounts for all of its CPU time."""

from __future__ import annotations

from pathlib import Path

import msgspec

from . import durations
from .durations import Duration
from .results import COMPLETE, MIXED, Result
from .targets import Target

LONG = Result("tests/argosy_core/store/test_locks.py::long", "passed", 60, 20)
SHORT = [
    Result(f"tests/argosy_core/store/test_locks.py::short[{number}]", "passed", 0.25, 0.25) for number in range(12)
]
END = Result(COMPLETE, "passed")


def after(folder: Path, target: Target, ran: list[Result]) -> dict[str, Duration]:
    """Return the table in a folder, once it has taken over a run."""
    record = folder / f"{target}.jsonl"
    record.write_bytes(msgspec.json.Encoder().encode_lines(ran))
    table = folder / "table"
    table.touch()
    durations.update([record], table)
    return durations.read(table)


def test_make_test_stays_within_its_budget() -> None:
    advice = "mark its longest tests as `slow`"
    assert 0 < durations.cpu_s_of(Target.QUICK, durations.read()) <= durations.QUICK_BUDGET_S, advice


def test_short_tests_count_without_rows_of_their_own(tmp_path: Path) -> None:
    measured = after(tmp_path, Target.QUICK, [LONG, *SHORT, END])
    assert measured[LONG.test] == Duration(60, 20, Target.QUICK)
    assert len(measured) == 2
    assert durations.cpu_s_of(Target.QUICK, measured) == 23


def test_an_interrupted_run_changes_nothing(tmp_path: Path) -> None:
    measured = after(tmp_path, Target.QUICK, [LONG, *SHORT, END])
    assert after(tmp_path, Target.QUICK, SHORT[:3]) == measured


def test_a_mixed_run_counts_as_a_whole_one(tmp_path: Path) -> None:
    measured = after(tmp_path, Target.QUICK, [LONG, *SHORT, Result(COMPLETE, MIXED, from_other_source=1)])
    assert durations.cpu_s_of(Target.QUICK, measured) == 23


def test_a_whole_run_replaces_only_the_rows_of_its_target(tmp_path: Path) -> None:
    after(tmp_path, Target.SLOW, [LONG, END])
    assert LONG.test in after(tmp_path, Target.QUICK, [*SHORT, END])
    assert LONG.test not in after(tmp_path, Target.SLOW, [END])
