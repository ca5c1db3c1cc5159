"""The record of a run, and what is decided from it."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from .. import again
from ..conftest import FAILURES_MAX
from .results import COMPLETE, Result, read

TESTS = """
import pathlib, subprocess, sys, pytest
from tests.waiting import wait_until

def late():
    wait_until("the file", pathlib.Path("mended").exists, 0)

@pytest.fixture
def leaks():
    yield
    assert pathlib.Path("mended").exists()

def test_works():
    pathlib.Path("once").touch(exist_ok=False)
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 0.2: pass"])

def test_late():
    late()

def test_late_and_leaks(leaks):
    late()

def test_wrong_and_late():
    try:
        assert pathlib.Path("mended").exists(), "two copies"
    finally:
        late()

def test_not_refused_and_late():
    try:
        if not pathlib.Path("mended").exists():
            pytest.fail("DID NOT RAISE")
    finally:
        late()
"""
STORY = """
import pathlib, pytest
from tests.waiting import wait_until

pytestmark = pytest.mark.slow("It is short.")

def test_on_its_own():
    pathlib.Path("once").touch(exist_ok=False)

@pytest.fixture(scope="module")
def steps():
    return []

def test_install(steps):
    steps.append("installed")

def test_deploy(steps):
    assert steps == ["installed"]
    wait_until("the file", pathlib.Path("mended").exists, 0)
    pathlib.Path("mended").unlink()

def test_remove(steps):
    assert steps.pop() == "installed"

@pytest.mark.thorough("It ends the story.")
def test_of_another_target(steps):
    steps.clear()
"""
PROBES = """
import pathlib

def test_first():
    assert pathlib.Path("limit").read_text() == "10"

def test_second():
    pass

def test_third():
    pass
"""
FILE = "tests/real/test_it.py"


def git(*words: str) -> None:
    settings = ("-c", "user.name=Ann", "-c", "user.email=ann@example.test", "-c", "commit.gpgsign=false")
    subprocess.run(["git", *settings, *words], check=True, capture_output=True)


def commit() -> None:
    git("add", "--all", ":!run.jsonl")
    git("commit", "--message=Change")


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path(FILE).parent.mkdir(parents=True)
    Path(FILE).write_text(TESTS)
    Path("limit").write_text("10")
    Path(".gitignore").write_text("__pycache__\n.hypothesis\nonce\nmended\n")
    git("init")
    commit()
    monkeypatch.setenv("PYTHONPATH", str(again.ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_ADDOPTS", "-p tests.conftest -p xdist.plugin --rootdir=.")


def last_line(status: int, *words: str) -> str:
    """Run pytest, and return the last line of its output."""
    command = [sys.executable, "-P", "-m", "pytest", "--results=run.jsonl", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout.splitlines()[-1]


def run(status: int, *words: str) -> dict[str, Result]:
    last_line(status, *words)
    return recorded()


def recorded() -> dict[str, Result]:
    return {name.removeprefix(f"{FILE}::test_"): result for name, result in read(Path("run.jsonl")).items()}


def test_a_run_records_outcomes_failures_and_the_cpu_time_of_children() -> None:
    found = run(1, "-n1", "--maxfail=0")
    assert {name: result.outcome for name, result in found.items()} == {
        "works": "passed",
        "late": "timeout",
        "late_and_leaks": "failed",
        "wrong_and_late": "failed",
        "not_refused_and_late": "failed",
        COMPLETE: "passed",
    }
    assert min(found["works"].cpu_s, found["works"].wall_s) > 0.15
    assert "two copies" in found["wrong_and_late"].failure
    assert found["works"].commit == found[COMPLETE].commit != ""


@pytest.mark.parametrize(("variable", "failures"), [("", FAILURES_MAX), ("true", 9)], ids=["locally", "in CI"])
def test_only_a_local_run_stops_after_a_few_failures(
    variable: str, failures: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CI", variable)
    Path(FILE).write_text("".join(f"def test_{number}(): assert False\n" for number in range(9)))
    assert [result.outcome for result in run(1).values()].count("failed") == failures


def test_an_interrupted_run_goes_on_with_the_tests_that_have_not_passed() -> None:
    assert list(run(1, "--exitfirst")) == ["works", "late"]
    Path("mended").touch()
    for _ in range(2):
        assert [result.outcome for result in run(0, "--resume", "-n1").values()] == ["passed"] * 6


def test_tests_that_share_a_fixture_are_resumed_together() -> None:
    Path(FILE).write_text(STORY)
    assert run(1, "--target=test-slow")["deploy"].outcome == "timeout"
    Path("mended").touch()
    resumed = run(0, "--resume", "--target=test-slow")
    assert resumed["deploy"].outcome == "passed"
    assert run(0, "--resume", "--target=test-slow") == resumed


@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_a_run_that_is_resumed_after_a_commit_is_mixed(workers: str) -> None:
    Path(FILE).write_text(PROBES)
    run(0, "-k", "first")
    Path("limit").write_text("11")
    commit()
    assert last_line(0, "--resume", workers) == "mixed run: 1 of 3 results from other source code"
    end = recorded()[COMPLETE]
    assert (end.outcome, end.from_other_source) == ("mixed", 1)


@pytest.mark.parametrize("change", ["echo 11 > limit", "rm limit", "mv limit bound", "chmod +x limit", "touch new.py"])
def test_an_uncommitted_change_makes_other_source_code(change: str) -> None:
    Path(FILE).write_text(PROBES)  # Both runs have uncommitted changes, so their commits have the same name.
    run(0, "-k", "first")
    subprocess.run(change, shell=True, check=True)
    assert run(0, "--resume")[COMPLETE].outcome == "mixed"


def test_committing_the_tested_files_does_not_mix_a_run() -> None:
    Path(FILE).write_text(PROBES)
    Path("new.py").touch()
    Path("limit").unlink()
    assert "source code" not in last_line(0, "-k", "second")
    commit()
    Path("mended").touch()
    assert last_line(0, "--resume", "-k", "not first") == "resumed run: 0 of 2 results from other source code"
    assert recorded()[COMPLETE].outcome == "passed"


def test_a_result_keeps_its_origin_through_several_resumes() -> None:
    Path(FILE).write_text(PROBES)
    first = run(0, "-k", "first")["first"]
    Path("limit").write_text("11")
    assert "1 of 2 results" in last_line(0, "--resume", "-k", "second")
    assert "1 of 3 results" in last_line(0, "--resume")
    Path("limit").write_text("10")
    assert "2 of 3 results" in last_line(0, "--resume")
    assert recorded()["first"] == first


@pytest.mark.parametrize("has_repository", [True, False])
def test_a_result_of_unknown_origin_is_from_other_source_code(has_repository: bool) -> None:
    Path(FILE).write_text(PROBES)
    if not has_repository:
        shutil.rmtree(".git")
    Path("run.jsonl").write_text(json.dumps({"test": f"{FILE}::test_first", "outcome": "passed"}))
    assert last_line(0, "--resume") == "mixed run: 1 of 3 results from other source code"


def test_a_result_that_is_replaced_does_not_mix_a_run() -> None:
    Path(FILE).write_text(STORY)
    run(1, "--target=test-slow")
    Path("limit").write_text("11")
    Path("mended").touch()
    assert last_line(0, "--resume", "--target=test-slow") == "mixed run: 1 of 4 results from other source code"


def test_a_mixed_run_that_stops_early_is_not_complete() -> None:
    run(1, "--exitfirst")
    Path("limit").write_text("11")
    assert last_line(1, "--resume", "--exitfirst") == "mixed run: 1 of 2 results from other source code"
    assert COMPLETE not in recorded()


def test_a_timeout_is_repeated_after_its_earlier_steps(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    Path(FILE).write_text(STORY)
    run(1, "-n1", "--dist=loadgroup", "--target=test-slow")
    Path("mended").touch()
    assert again.main(tmp_path / "run.jsonl", tmp_path) == 0
    assert capfd.readouterr().out.endswith(f"fix next:\n  {FILE}::test_deploy\n")
    assert list(read(Path("build/again.jsonl"))) == [f"{FILE}::test_install", f"{FILE}::test_deploy", COMPLETE]
