"""The record of a run, and what is decided from it."""

from __future__ import annotations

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
FILE = "tests/real/test_it.py"


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path(FILE).parent.mkdir(parents=True)
    Path(FILE).write_text(TESTS)
    monkeypatch.setenv("PYTHONPATH", str(again.ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_ADDOPTS", "-p tests.conftest -p xdist.plugin --rootdir=.")


def run(status: int, *words: str) -> dict[str, Result]:
    command = [sys.executable, "-P", "-m", "pytest", "--results=run.jsonl", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == status, done.stdout + done.stderr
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


def test_a_timeout_is_repeated_after_its_earlier_steps(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    Path(FILE).write_text(STORY)
    run(1, "-n1", "--dist=loadgroup", "--target=test-slow")
    Path("mended").touch()
    assert again.main(tmp_path / "run.jsonl", tmp_path) == 0
    assert capfd.readouterr().out.endswith(f"fix next:\n  {FILE}::test_deploy\n")
    assert list(read(Path("build/again.jsonl"))) == [f"{FILE}::test_install", f"{FILE}::test_deploy", COMPLETE]
