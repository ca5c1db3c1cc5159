"""A command that starts or restarts a service waits for as long as that makes progress."""

from __future__ import annotations

import math

import pytest

import argosy
from argosy.cli.session import FAILED, TIMED_OUT

from .outcomes import DEADLINE_S
from .sites import APP
from .table import TABLE
from .trial import open_trial

#: Longer than the default timeout.
_BOOT_S = 80.0
_ROLLING = ("app", "restart", APP, "web")
_PLAIN = ("unit", "restart", "shop-web")


@pytest.fixture
def trial(request, tmp_path):
    with open_trial(TABLE[f"restart-{getattr(request, 'param', 'two_routes')}-no_fault"], tmp_path) as trial:
        trial.begin()
        yield trial


def _boot_for(trial, seconds):
    def delay(program):
        program.ready_at = program.began + seconds

    trial.programs.observers.append(delay)


@pytest.mark.parametrize(
    ("trial", "words"),
    [("two_routes", ("app", "restart", APP)), ("two_routes", _PLAIN), ("replicas", _ROLLING)],
    ids=["it stops first", "a plain restart", "replicas start first"],
    indirect=["trial"],
)
def test_a_slow_restart_succeeds(trial, words):
    _boot_for(trial, _BOOT_S)
    trial.command(*words).require_success()
    assert trial.case.operation.is_done(trial) and trial.works()


@pytest.mark.parametrize("trial", ["replicas"], indirect=True)
def test_a_slow_start_succeeds(trial):
    trial.command("app", "stop", APP, "web").require_success()
    _boot_for(trial, _BOOT_S)
    trial.command("app", "start", APP).require_success()
    assert trial.works()


def test_the_python_package_waits_for_a_slow_restart(trial, tmp_path):
    _boot_for(trial, _BOOT_S)
    with argosy.connect(endpoint=f"unix://{tmp_path}/socket") as cluster:
        assert [unit.active for unit in cluster.apps.restart(APP)] == ["active"]
    assert trial.case.operation.is_done(trial) and trial.works()


def test_an_explicit_timeout_holds(trial):
    _boot_for(trial, _BOOT_S)
    report = trial.command("--timeout", "20", *_ROLLING)
    assert report.status == TIMED_OUT and "the cluster goes on" in report.output
    assert trial.world.now < trial.began + 30


@pytest.mark.parametrize(("words", "status"), [(_ROLLING, FAILED), (_PLAIN, TIMED_OUT)], ids=["rolling", "plain"])
def test_a_start_that_hangs_ends_the_command_at_its_deadline(trial, words, status):
    _boot_for(trial, math.inf)
    report = trial.command(*words)
    assert report.status == status and "nothing listens" in report.output, report.output
    assert DEADLINE_S <= trial.world.now - trial.began < DEADLINE_S + 30


def test_a_crash_loop_is_no_progress(trial):
    trial.programs.observers.append(lambda program: trial.world.call_later(1.0, program.exit))
    report = trial.command(*_ROLLING)
    assert report.status == TIMED_OUT and "has exited with status 1" in report.output, report.output
    assert trial.world.now < trial.began + 70
