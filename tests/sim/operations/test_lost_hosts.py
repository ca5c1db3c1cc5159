"""A command that waits for the cluster's work goes on waiting when the host that has got it is lost."""

from __future__ import annotations

import pytest

from argosy.cli.session import FAILED, TIMED_OUT, UNREACHABLE, ClientSession
from argosy.control.first_versions import MachineVersion
from transport.client import UnansweredError
from transport.errors import RemoteError

from .cluster import HOME
from .sites import APP
from .table import TABLE
from .trial import open_trial

_BOOT_S = 12.0
_RESTART = ("app", "restart", APP, "web")
_PLAIN_RESTART = ("unit", "restart", "shop-web")
_DRAIN = ("machine", "drain", HOME)


@pytest.fixture
def trial(tmp_path):
    with open_trial(TABLE["restart-unexposed-no_fault"], tmp_path) as trial:
        yield trial


def _boot_slowly(trial):
    """Return the list of the instances of web that start from now on."""
    started = []

    def delay(program):
        if program.service.name == "web":
            program.ready_at = program.began + _BOOT_S
            started.append(program)

    trial.programs.observers.append(delay)
    return started


def _lose_link(trial, monkeypatch, is_executed=True, gap_s=1.0):
    """Break the link of each request that begins something and waits for it."""
    request = trial.cluster._request

    def send(session, verb, timeout=None, /, **args):
        if "within" not in args or "sent_s_ago" in args:
            return request(session, verb, timeout, **args)
        if is_executed:
            request(session, verb, timeout, **args | {"no_block": True})
        trial.world.run(gap_s)
        raise UnansweredError("the link was lost")

    monkeypatch.setattr(trial.cluster, "_request", send)


def test_a_restart_outlives_the_machine_of_its_command(tmp_path):
    with open_trial(TABLE["restart-unexposed-leader_lost"], tmp_path) as trial:
        started = _boot_slowly(trial)
        trial.world.call_later(2, lambda: trial.switch_off(trial.cluster.reachable()[0].name))
        trial.command(*_RESTART).require_success()
        assert [program.is_up for program in started] == [True]


def test_each_command_waits_for_its_first_order(trial, monkeypatch):
    started = _boot_slowly(trial)
    _lose_link(trial, monkeypatch)
    for count, words in enumerate((_RESTART, _PLAIN_RESTART), 1):
        trial.command(*words).require_success()
        assert len(started) == count and started[-1].is_up
    trial.command("unit", "stop", "shop-web").require_success()
    assert not trial.programs.running("web")
    trial.command("app", "start", APP).require_success()
    assert len(started) == 3 and trial.programs.running("web") == started[-1:]
    trial.wait_until(trial.works, 30)
    trial.command(*_DRAIN).require_success()
    assert started[-1].is_up and all(program.machine != HOME for program in trial.programs.running())


def test_a_restart_that_has_ended_meanwhile_succeeds(trial, monkeypatch):
    started = _boot_slowly(trial)
    _lose_link(trial, monkeypatch, gap_s=45)
    trial.command("app", "restart", APP).require_success()
    assert len(started) == 1


def test_a_command_that_has_not_arrived_fails_and_changes_nothing(trial, monkeypatch):
    before = trial.programs.running()
    _lose_link(trial, monkeypatch, is_executed=False)
    for words in (_RESTART, _PLAIN_RESTART, ("unit", "stop", "shop-web"), _DRAIN):
        report = trial.command(*words)
        assert report.status == FAILED and "the host that got the command was lost" in report.output
    trial.world.run(5)
    assert trial.programs.running() == before


def test_a_service_that_keeps_crashing_is_no_proof_of_a_restart(trial, monkeypatch):
    trial.programs.observers.append(lambda program: trial.world.call_later(1, program.exit))
    trial.programs.running("web")[0].exit()
    _lose_link(trial, monkeypatch, is_executed=False, gap_s=10)
    report = trial.command(*_RESTART)
    assert report.status == FAILED and "the host that got the command was lost" in report.output


def test_a_service_that_is_lost_with_the_host_is_no_proof_of_a_restart(trial, monkeypatch):
    for machine in trial.cluster.machines.keys() - {HOME}:
        trial.command("machine", "drain", machine).require_success()
    trial.world.call_later(5, lambda: trial.switch_off(HOME))
    _lose_link(trial, monkeypatch, is_executed=False, gap_s=90)
    for words in (_RESTART, _PLAIN_RESTART):
        report = trial.command(*words)
        assert report.status == FAILED and "the host that got the command was lost" in report.output


def test_an_explicit_timeout_includes_the_first_wait(trial, monkeypatch):
    _boot_slowly(trial)
    _lose_link(trial, monkeypatch, gap_s=6)
    report = trial.command("--timeout", "8", *_RESTART)
    assert report.status == TIMED_OUT and "the cluster goes on with it" in report.output


def test_a_host_that_would_restart_again_is_not_asked(trial, monkeypatch):
    monkeypatch.setattr(ClientSession, "machines", lambda *_, **__: [MachineVersion("m1", argosy="0.11.0")])
    _lose_link(trial, monkeypatch)
    report = trial.command(*_RESTART)
    assert report.status == UNREACHABLE and "check its effect before you repeat it" in report.output


def test_the_wait_ends_without_a_quorum(trial, monkeypatch):
    request = trial.cluster._request

    def refuse(session, verb, timeout=None, /, **args):
        if "sent_s_ago" in args:
            raise RemoteError("no_leader", "no leader")
        return request(session, verb, timeout, **args)

    monkeypatch.setattr(trial.cluster, "_request", refuse)
    _lose_link(trial, monkeypatch)
    report = trial.command(*_RESTART)
    assert report.status == UNREACHABLE and "check its effect before you repeat it" in report.output
