"""The merge check proves the README, and folders and marks decide what else it runs."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from ..again import ROOT
from ..sim.seeds import few_of
from .promises import CLAIMS, GUARANTEES, PROOFS
from .selection import ceph_lane, is_in_area
from .targets import MARKS, REAL, Target, names_of, target_of

MARKED = """
import pytest

pytestmark = pytest.mark.slow("It is short.")

def test_of_the_file(): ...

@pytest.mark.thorough("It is long.")
def test_of_its_own(): ...

@pytest.mark.slow("It guards data.")
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.thorough("It is a further seed."))])
def test_seeds(seed): ...
"""


def test_every_clause_of_the_introduction_has_a_real_test() -> None:
    readme = (ROOT / "README.md").read_text()
    introduction = " ".join(re.sub(r"!\[.*", "", readme.partition("\n## ")[0]).split())  # without its picture
    clauses = re.split(r"[.;] |, and ", introduction)
    assert [clause for clause in clauses if not any(claim in clause for claim in CLAIMS)] == []
    assert [claim for claim in CLAIMS if claim not in " ".join(readme.split())] == []
    assert [name for name in CLAIMS.values() if not f"tests/{name}".startswith(REAL)] == []


def test_the_merge_check_runs_the_proof_of_every_promise() -> None:
    (options,) = re.findall(r"^MERGE_CHECK := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    files = {name.partition("::")[0] for name in PROOFS}
    command = [sys.executable, "-m", "pytest", "--collect-only", *options.split(), *sorted(files)]
    chosen = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    assert PROOFS.difference(*map(names_of, chosen)) == set()
    for target in (Target.QUICK, Target.SLOW):
        assert f"\nmake {target} ||" in (ROOT / ".ci/run").read_text()


@pytest.mark.parametrize(
    ("test", "marked", "expected"),
    [
        ("tests/argosy_core/rules/test_a.py::test_new", None, Target.QUICK),
        ("tests/argosy_core/rules/test_a.py::test_long", Target.SLOW, Target.SLOW),
        ("tests/sim/units/test_a.py::test_new", None, Target.SLOW),
        ("tests/sim/units/test_a.py::test_seed[2]", Target.THOROUGH, Target.THOROUGH),
        ("tests/real/apps/test_a.py::test_new", None, Target.THOROUGH),
        ("tests/real/faults/test_kill.py::test_new", None, Target.THOROUGH),
        ("tests/real/apps/test_a.py::test_short", Target.SLOW, Target.SLOW),
        (f"tests/{CLAIMS['keeps it running']}", Target.THOROUGH, Target.QUICK),
        (f"tests/{CLAIMS['runs your Docker Compose projects']}", Target.THOROUGH, Target.SLOW),
    ],
)
def test_promises_marks_and_folders_choose_the_target(test, marked, expected) -> None:
    assert target_of(test, marked) is expected


def test_the_closest_mark_decides(tmp_path: Path) -> None:
    file = tmp_path / "tests/real/test_it.py"
    file.parent.mkdir(parents=True)
    file.write_text(MARKED)
    command = [sys.executable, "-P", "-m", "pytest", "-p", "tests.conftest", "--rootdir=.", "--collect-only", "-q"]
    variables = {**os.environ, "PYTHONPATH": str(ROOT)}
    listed = subprocess.check_output([*command, "--target=test-slow"], cwd=tmp_path, env=variables, text=True)
    assert set(re.findall(r"::test_(\S+)", listed)) == {"of_the_file", "seeds[1]"}


def files_with(*patterns: str) -> list[str]:
    """Return the files of tests that match all of the patterns."""
    texts = {str(file.relative_to(ROOT)): file.read_text() for file in (ROOT / "tests").rglob("*.py")}
    return [name for name, text in texts.items() if all(re.search(pattern, text) for pattern in patterns)]


def test_every_mark_of_a_target_has_a_reason() -> None:
    assert files_with(rf"mark\.({'|'.join(MARKS)})\b(?!\([^)])") == []


def test_no_mark_assigns_a_file_to_the_merge_check_that_is_skipped_there() -> None:
    """The test that boots the machine decides when the tests in it run."""
    assert files_with(r"pytestmark = [^=]*mark\.in_booted_machine", r"mark\.slow") == []


def test_make_test_proves_the_store_a_failover_and_an_application() -> None:
    store = CLAIMS["a replicated key-value store"]
    failover = CLAIMS["moves them when a server fails"]
    application = GUARANTEES["a release keeps its route and its volume"]
    assert {target_of(f"tests/{proof}") for proof in (store, failover, application)} == {Target.QUICK}


def test_the_files_that_enable_storage_share_two_lanes() -> None:
    signs = r'"storage", "enable"|"storage enable"|storage_site\(|await_storage\(|missing_for_storage\('
    enables_storage = re.compile(signs)
    files = [file for file in (ROOT / "tests/real").rglob("test_*.py") if enables_storage.search(file.read_text())]
    assert {ceph_lane(str(file.relative_to(ROOT))) for file in files} == {"Ceph 1", "Ceph 2"}


def test_an_area_is_a_folder_or_a_word_in_the_name_of_a_file() -> None:
    assert is_in_area("tests/argosy/drivers/volumes/test_copy.py::test_it", "volumes")
    assert is_in_area("tests/sim/units/test_volume_operations.py::test_it", "volumes")
    assert not is_in_area("tests/sim/units/test_timers.py::test_it[a/volumes/b]", "volumes")


def test_each_scenario_has_a_seed_in_the_merge_check() -> None:
    assert [bool(one.marks) for one in few_of(range(24), 0)] == [False, True, True]


def test_seeds_that_found_a_bug_stay_and_a_soak_takes_new_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    assert [one.values[0] for one in few_of(range(16), 1, found=[2, 99])] == [0, 1, 2, 99]
    monkeypatch.setenv("SOAK_FIRST_SEED", "500")
    assert [one.values[0] for one in few_of(range(16), 1)] == list(range(500, 516))
