"""The options ``hold=`` and ``finish=``, and what commands say about the visitors whom they hold."""

from __future__ import annotations

import re

import pytest

from argosy_core.rules.ingress.proxy import HOLD_S

from .project import NEW
from .sites import APP, HOST
from .table import TABLE
from .trial import open_trial
from .visitors import STEP_S, Result


@pytest.fixture
def trial(tmp_path):
    """A site behind its own proxy. The service ``web`` and the database stop first."""
    with open_trial(TABLE["release-proxy-no_fault"], tmp_path) as trial:
        yield trial


def choose(trial, options):
    trial.deploy("--route", f"nginx={HOST},tls=none{options}").require_success()
    trial.world.run(60)
    trial.begin()


def release(trial, service):
    trial.project.set_variable(service, "VERSION", NEW)
    report = trial.deploy()
    report.require_success()
    trial.world.run(5)
    return report.output


def start_slowly(trial, service, seconds):
    def delay(program):
        if program.service.name == service:
            program.activity = "migrates"
            program.ready_at = program.began + seconds

    trial.programs.observers.append(delay)


def upload(trial, seconds):
    """Let one request take long."""
    trial.visitors.work_s = seconds
    trial.world.run(1)
    trial.visitors.work_s = STEP_S


def failures(trial):
    return [request.why for request in trial.visitors.requests if request.result is Result.FAILED]


@pytest.mark.parametrize(("options", "is_enough"), [("", False), (",hold=90s", True)])
def test_visitors_wait_for_a_slow_start_as_long_as_the_route_says(trial, options, is_enough):
    choose(trial, options)
    start_slowly(trial, "web", 60)
    output = release(trial, "web")
    assert bool(failures(trial)) == ("refused" in output) == ("hold=" in output) != is_enough, output
    assert re.search(r"wait for up to 6\d s" if is_enough else "wait for up to 45 s", output), output


def test_the_release_that_brings_a_longer_hold_already_has_it(trial):
    start_slowly(trial, "nginx", 60)
    trial.project.services["nginx"]["deploy"]["update_config"] = {"order": "stop-first"}
    report = trial.deploy("--route", f"nginx={HOST},tls=none,hold=90s")
    assert report.status == 0 and not failures(trial), report.output


@pytest.mark.parametrize(("service", "upload_s"), [("db", 15), ("db", 280), ("nginx", 100)])
def test_an_upload_finishes_before_its_service_or_one_that_it_needs_is_stopped(trial, service, upload_s):
    trial.project.services["nginx"]["deploy"]["update_config"] = {"order": "stop-first"}
    choose(trial, ",finish=5min")
    start_slowly(trial, service, 30)
    upload(trial, upload_s)
    output = release(trial, service)
    assert not failures(trial) and "finish=" not in output and "refused" not in output, output


@pytest.mark.parametrize(
    ("service", "options", "upload_s"), [("db", "", 15), ("nginx", "", 50), ("nginx", ",finish=5s", 25)]
)
def test_a_command_that_cuts_off_an_upload_names_the_option(trial, service, options, upload_s):
    choose(trial, options)
    upload(trial, upload_s)
    output = release(trial, service)
    assert len(failures(trial)) == 1 and "finish=" in output and "hold=" not in output, output


def test_a_dependency_that_keeps_crashing_holds_visitors_only_for_one_budget(trial):
    trial.programs.observers.append(
        lambda program: program.service.name == "db" and trial.world.call_later(26, program.exit)
    )
    start_slowly(trial, "db", 20)
    trial.command("app", "restart", APP, "db", "--no-block").require_success()
    held_s = 0
    for _ in range(280):
        trial.world.run(1)
        held_s += HOST in trial.cluster.entrance.wanted.paused
    assert held_s == pytest.approx(HOLD_S, abs=3)


COMMANDS = [("app", "deploy", APP), ("app", "restart", APP, "db"), ("unit", "restart", f"{APP}-db")]


def keep_client_away(trial, seconds):
    """Let the database's client crash when that starts, so that the hold outlasts the operation."""
    [web] = trial.programs.running("web")
    trial.programs.observers.append(lambda program: program.service.name == "db" and web.exit())
    start_slowly(trial, "web", seconds)
    trial.project.set_variable("db", "VERSION", NEW)
    trial.project.write()


@pytest.mark.parametrize("words", COMMANDS)
def test_a_command_ends_only_after_its_hold(trial, words):
    keep_client_away(trial, 25)
    report = trial.command(*words)
    assert report.status == 0 and not trial.cluster.entrance.wanted.paused, report.output
    trial.world.run(5)
    [stated_s] = re.findall(r"wait for up to (\d+) s", report.output)
    assert int(stated_s) == pytest.approx(max(request.waited_s for request in trial.visitors.requests), abs=2)


def test_a_command_waits_no_longer_than_its_visitors(trial):
    keep_client_away(trial, 1000)
    began = trial.world.now
    report = trial.command("app", "restart", APP, "db")
    assert "refused" in report.output and "hold=" in report.output and trial.world.now - began < 55, report.output


def test_a_command_that_stops_waiting_for_its_hold_reports_no_success(trial):
    keep_client_away(trial, 1000)
    report = trial.command("--timeout=15", "app", "restart", APP, "db")
    assert report.status and f"holding the visitors of {HOST}" in report.output, report.output
    assert "wait for up to" not in report.output
