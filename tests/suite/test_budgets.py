"""The targets stay within their budgets, and the table accounts for all of their CPU time."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from . import durations
from .budgets import BUDGETS_S, recorded_s
from .promises import CLAIMS
from .results import COMPLETE, Result

PROOF = f"tests/{CLAIMS['keeps it running']}"
MERGED = [
    Result(PROOF, "passed", 60, 20, shared_cpu_s=4),
    *(Result(f"tests/test_again.py::quick[{n}]", "passed", 0.1, 0.1) for n in range(30)),
]
THOROUGH = [Result("tests/test_again.py::slow", "passed", 100, 100, shared_cpu_s=10)]
END = Result(COMPLETE, "passed")


@pytest.mark.parametrize("target", BUDGETS_S)
def test_a_target_stays_within_its_budget(target: str) -> None:
    advice = "share a cluster, extend an existing test instead of adding one, or move repetition to `make soak`"
    assert recorded_s(durations.read())[target] <= BUDGETS_S[target], advice


def after(folder: Path, records: dict[str, list[Result]]) -> dict[str, float]:
    """The CPU time of the targets, once the table in the folder has taken over these records."""
    for name, found in records.items():
        (folder / name).write_bytes(msgspec.json.Encoder().encode_lines(found))
    (folder / "table").touch()
    durations.update([folder / name for name in records], folder / "table")
    return recorded_s(durations.read(folder / "table"))


def test_quick_tests_and_shared_fixtures_count_and_a_partial_run_does_not_lower_them(tmp_path: Path) -> None:
    wanted = {"test-fast": 3, "test": 23, "test-all": 123}
    assert after(tmp_path, {"test": [*MERGED, END], "test-thorough": [*THOROUGH, END]}) == wanted
    assert after(tmp_path, {"test": MERGED[:9], "test-area": [*MERGED[:9], END]}) == wanted


def test_a_test_that_is_gone_counts_until_both_targets_have_run_without_it(tmp_path: Path) -> None:
    after(tmp_path, {"test-area": THOROUGH})
    assert after(tmp_path, {"test": [*MERGED, END]})["test-all"] == 23 + 90
    assert after(tmp_path, {"test": [*MERGED, END], "test-thorough": [END]})["test-all"] == 23
