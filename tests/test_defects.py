"""A defect or a crash that nobody has announced fails the test, the simulation or the benchmark in which it occurs."""

import subprocess
import sys

import pytest

from bench import defects as bench_defects
from kernel.defects import Witness

from .host_logs import HostLogs
from .test_tidy import ROOT

ACTORS = """
import logging, pytest
from argosy.cli.output.host_log import log_to_stderr
from kernel.defects import suppress_and_report
from kernel.actor import Killed
from tests.kernel.test_defects import Worker
from tests.kernel.world import simulated

def swallow(actor):
    with suppress_and_report():
        actor.misspelled

def crash(actor):
    actor.misspelled

def kill(actor):
    raise Killed

def play(work):
    with simulated() as sim:
        sim.system.spawn(Worker, name="worker").tell(work)
        sim.settle()
"""
TESTS = """
from tests.host_logs import HOST_LOGS

def test_swallowed(): play(swallow)
def test_crashed(): play(crash)
def test_killed(): play(kill)

def test_with_its_failure_caught():
    with pytest.raises(AssertionError):
        play(crash)

@pytest.mark.provokes("misspelled")
def test_announced(): play(crash)

@pytest.mark.provokes("another error")
def test_another_is_announced(): play(crash)

def test_in_a_log(tmp_path):
    (tmp_path / "host.log").write_text("2027-01-04 10:00:00,000 E argosy.defect: a defect in m1/x; it goes on")
    HOST_LOGS.follow(tmp_path / "host.log")
"""


def python(*words):
    return subprocess.run([sys.executable, *words], cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.slow("It starts pytest.")
def test_only_what_a_test_has_caused_lets_it_pass(tmp_path):
    (tmp_path / "test_inner.py").write_text(ACTORS + TESTS)
    options = ["-p", "tests.defects", "-c", "pyproject.toml", "-rpf", "--tb=no"]
    lines = python("-m", "pytest", *options, tmp_path / "test_inner.py").stdout.splitlines()
    passed = {line.split("::")[1] for line in lines if line.startswith("PASSED")}
    assert passed == {"test_killed", "test_announced"}
    assert lines[-1].startswith("5 failed, 2 passed")


@pytest.mark.parametrize("work", ["swallow", "crash"])
def test_a_simulation_outside_pytest_fails_and_its_log_is_understood(tmp_path, work):
    done = python("-c", f"{ACTORS}\nlog_to_stderr()\ntry: play({work})\nexcept AssertionError: print('failed')")
    assert done.stdout == "failed\n"
    log = tmp_path / "host.log"
    log.write_text(done.stderr)
    logs = HostLogs()
    logs.follow(log)
    (found,) = logs.new_defects()
    assert "m1/worker" in found and "AttributeError" in found
    assert logs.new_defects() == []


def test_a_benchmark_fails_for_a_log_that_it_has_deleted(tmp_path, monkeypatch):
    logs = HostLogs()
    logs.holds_open = True
    monkeypatch.setattr(bench_defects, "HOST_LOGS", logs)
    monkeypatch.setattr(bench_defects, "witness", Witness())
    log = tmp_path / "host.log"
    log.touch()
    logs.follow(log)
    log.write_text("2027-01-04 10:00:00,000 E argosy.actor: actor m1/scheduler failed in a handler\n")
    log.unlink()
    (row,) = bench_defects.check("failover")
    assert row.argosy == "failed" and "m1/scheduler" in row.note
    assert bench_defects.check("failover") == []


def test_a_program_of_the_benchmarks_exits_with_an_error():
    program = (
        f"{ACTORS}\nfrom bench import defects\ntry: play(crash)\nexcept AssertionError: pass\ndefects.exit_at_once()"
    )
    done = python("-c", program)
    assert done.returncode == 1 and "1 defects or crashes of actors" in done.stderr
