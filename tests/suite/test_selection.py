"""The merge check proves the README, and measurements decide what else it runs."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from ..again import ROOT
from ..sim.seeds import few_of
from . import durations
from .promises import CLAIMS, GUARANTEES, PROOFS
from .results import Result
from .selection import ceph_lane, is_in_area
from .targets import REAL, Target, names_of, target_of


def test_every_clause_of_the_introduction_has_a_real_test() -> None:
    readme = (ROOT / "README.md").read_text()
    introduction = " ".join(readme.partition("\n## ")[0].split())
    clauses = re.split(r"[.;] |, and ", introduction)
    assert [clause for clause in clauses if not any(claim in clause for claim in CLAIMS)] == []
    assert [claim for claim in CLAIMS if claim not in " ".join(readme.split())] == []
    assert [name for name in CLAIMS.values() if not f"tests/{name}".startswith(REAL)] == []


def test_the_merge_check_runs_the_proof_of_every_promise() -> None:
    (marks,) = re.findall(r"^MERGE_CHECK := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    files = {name.partition("::")[0] for name in PROOFS}
    command = [sys.executable, "-m", "pytest", "--collect-only", "-m", marks, *sorted(files)]
    chosen = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    assert PROOFS.difference(*map(names_of, chosen)) == set()
    for target in (Target.QUICK, Target.SLOW):
        assert f"\nmake {target} ||" in (ROOT / ".ci/run").read_text()


@pytest.mark.parametrize(
    ("test", "cpu_s", "is_marked", "expected"),
    [
        ("tests/sim/store/test_a.py::test_quick", 0.4, False, Target.QUICK),
        ("tests/sim/store/test_a.py::test_cheap", 0.9, False, Target.SLOW),
        ("tests/sim/store/test_a.py::test_long", 1.0, False, Target.THOROUGH),
        ("tests/sim/store/test_a.py::test_marked", 0.0, True, Target.THOROUGH),
        ("tests/sim/rehearsals/test_a.py::test_long", 5.0, False, Target.SLOW),
        ("tests/sim/units/test_a.py::test_new", 0.0, False, Target.SLOW),
        ("tests/real/api/test_a.py::test_long", 0.3, False, Target.THOROUGH),
        ("tests/real/apps/test_a.py::test_quick", 0.1, False, Target.SLOW),
        (f"tests/{CLAIMS['keeps it running']}", 50.0, True, Target.QUICK),
        (f"tests/{CLAIMS['You deploy a Compose file']}", 50.0, True, Target.SLOW),
    ],
)
def test_cost_marks_and_promises_choose_the_target(test, cpu_s, is_marked, expected) -> None:
    assert target_of(test, cpu_s, is_marked) is expected


def test_make_test_proves_the_store_a_failover_and_an_application() -> None:
    store = CLAIMS["a replicated key-value store"]
    failover = CLAIMS["moves it when a machine fails"]
    application = GUARANTEES["a release keeps its route and its volume"]
    assert {target_of(f"tests/{proof}", 50.0) for proof in (store, failover, application)} == {Target.QUICK}


def test_a_test_is_slow_by_its_own_cpu_time_in_a_run_that_it_passed(tmp_path: Path) -> None:
    found = [
        Result("tests/brain/test_locks.py::computes", "passed", 9, 9),
        Result("tests/brain/test_locks.py::waits", "passed", 60, 0.2),
        Result("tests/brain/test_locks.py::starts_the_cluster", "passed", 9, 9, shared_cpu_s=8.8),
        Result("tests/brain/test_locks.py::hangs", "timeout", 150, 9),
        Result("tests/test_tidy.py::reads_all_files", "passed", 9, 9),
    ]
    record, table = tmp_path / "record", tmp_path / "table"
    record.write_bytes(msgspec.json.Encoder().encode_lines(found) + b'{"test": "cut sh')
    table.touch()
    durations.update([record], table)
    moved = [test for test, duration in durations.read(table).items() if duration.target is not Target.QUICK]
    assert moved == [found[0].test]


def test_the_files_that_enable_storage_share_two_lanes() -> None:
    signs = r'"storage", "enable"|"storage enable"|storage_site\(|await_storage\(|missing_for_storage\('
    enables_storage = re.compile(signs)
    files = [file for file in (ROOT / "tests/real").rglob("test_*.py") if enables_storage.search(file.read_text())]
    assert {ceph_lane(str(file.relative_to(ROOT))) for file in files} == {"Ceph 1", "Ceph 2"}


def test_an_area_is_a_folder_or_a_word_in_the_name_of_a_file() -> None:
    assert is_in_area("tests/runners/volumes/test_copy.py::test_it", "volumes")
    assert is_in_area("tests/sim/units/test_volume_operations.py::test_it", "volumes")
    assert not is_in_area("tests/sim/units/test_timers.py::test_it[a/volumes/b]", "volumes")


def test_seeds_that_found_a_bug_stay_and_a_soak_takes_new_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    assert [one.values[0] for one in few_of(range(16), 1, found=[2, 99])] == [0, 1, 2, 99]
    monkeypatch.setenv("SOAK_FIRST_SEED", "500")
    assert [one.values[0] for one in few_of(range(16), 1)] == list(range(500, 516))
