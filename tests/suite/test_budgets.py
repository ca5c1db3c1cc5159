"""The targets stay within their budgets, and the table accounts for all of their CPU time."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from ..again import ROOT
from . import durations, staleness
from .budgets import BUDGETS_S, recorded_s, unrecorded_files
from .promises import CLAIMS
from .results import COMPLETE, Result
from .targets import Target, target_of

PROOF = f"tests/{CLAIMS['keeps it running']}"
MERGED = [
    Result(PROOF, "passed", 60, 20, shared_cpu_s=4),
    *(Result(f"tests/brain/test_locks.py::quick[{n}]", "passed", 0.1, 0.1) for n in range(30)),
]
THOROUGH = [Result("tests/brain/test_locks.py::slow", "passed", 100, 100, shared_cpu_s=10, target=Target.THOROUGH)]
SLOW = [Result("tests/brain/test_locks.py::cheap", "passed", 2, 0.5, target=Target.SLOW)]
END = Result(COMPLETE, "passed")


@pytest.mark.parametrize("target", BUDGETS_S)
def test_a_target_stays_within_its_budget(target: str) -> None:
    advice = "share a cluster, extend an existing test instead of adding one, or move repetition to `make soak`"
    assert recorded_s(durations.read())[target] <= BUDGETS_S[target], advice


def test_every_file_of_real_tests_has_a_recorded_duration() -> None:
    advice = "run `pytest FILE --results build/new.jsonl`, then `python -m tests.suite.durations build/new.jsonl`"
    assert unrecorded_files(durations.read(), ROOT) == [], advice


def test_a_file_of_quick_real_tests_is_recorded_by_running_it_alone(tmp_path: Path) -> None:
    file = PROOF.partition("::")[0]
    assert file in unrecorded_files({}, ROOT)
    after(tmp_path, {"new": [Result(f"{file}::test_quick", "passed", 0.01, 0.01), END]})
    assert file not in unrecorded_files(durations.read(tmp_path / "table"), ROOT)


def after(folder: Path, records: dict[str, list[Result]]) -> dict[str, float]:
    """The CPU time of the targets, once the table in the folder has taken over these records."""
    for name, found in records.items():
        (folder / name).write_bytes(msgspec.json.Encoder().encode_lines(found))
    (folder / "table").touch()
    durations.update([folder / name for name in records], folder / "table")
    return recorded_s(durations.read(folder / "table"))


def test_quick_tests_and_shared_fixtures_count_and_a_partial_run_does_not_lower_them(tmp_path: Path) -> None:
    wanted = {"make test": 23, ".ci/run": 23.5, "make test-all": 123.5}
    assert (
        after(tmp_path, {"test": [*MERGED, END], "test-slow": [*SLOW, END], "test-thorough": [*THOROUGH, END]})
        == wanted
    )
    assert after(tmp_path, {"test": MERGED[:9], "test-area": [*MERGED[:9], END]}) == wanted


def test_a_test_that_is_gone_counts_until_its_target_has_run_without_it(tmp_path: Path) -> None:
    after(tmp_path, {"test-area": THOROUGH})
    assert after(tmp_path, {"test": [*MERGED, END]})["make test-all"] == 23 + 100
    assert after(tmp_path, {"test": [*MERGED, END], "test-thorough": [END]})["make test-all"] == 23


def test_a_real_test_does_not_enter_the_merge_check_because_it_was_quick_once(tmp_path: Path) -> None:
    test = f"{PROOF}_and_more"
    for cpu_s in (5, 0.01, 0.01):
        after(tmp_path, {"test-thorough": [Result(test, "passed", 1, cpu_s, target=Target.THOROUGH), END]})
        recorded = durations.read(tmp_path / "table").get(test, durations.Duration())
        assert target_of(test, recorded.cpu_s) is Target.THOROUGH


def test_a_whole_run_names_the_expensive_tests_without_a_row(tmp_path: Path) -> None:
    after(tmp_path, {"test": [*MERGED, END]})
    known = durations.read(tmp_path / "table")
    record = tmp_path / "test"
    new = Result("tests/brain/test_locks.py::new", "passed", 7, 7)

    record.write_bytes(msgspec.json.Encoder().encode_lines([*MERGED, new]))
    assert staleness.report(record, known) == []

    record.write_bytes(msgspec.json.Encoder().encode_lines([*MERGED, new, END]))
    total, _, *named = staleness.report(record, known)
    assert total.endswith("30 s; recorded: 23 s")
    assert named == [f"   7.0 s  {new.test}"]


def test_a_slower_processor_changes_no_duration(tmp_path: Path) -> None:
    def record(cpu_s: float) -> list[Result]:
        return [*(Result(f"tests/brain/test_locks.py::known[{n}]", "passed", 1, cpu_s) for n in range(20)), END]

    assert after(tmp_path, {"test": record(0.4)})["make test"] == pytest.approx(8)
    assert after(tmp_path, {"test": record(1.2)})["make test"] == pytest.approx(8)
