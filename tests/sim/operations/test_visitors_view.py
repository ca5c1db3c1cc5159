"""Health is judged as a visitor would judge it: a slow check closes no site, and a deaf backend does not go live."""

from __future__ import annotations

import math

import pytest

from ..ports.processes import SimHandle
from .cluster import HOME
from .outcomes import DEADLINE_S
from .programs import CHECK_S, RETRIES
from .project import NEW, OLD
from .sites import APP, DATABASE
from .test_choices import given, has_failed_a_request, release, trial, versions
from .test_guesses import afflict, leave_port_undeclared
from .visitors import Result

__all__ = ["trial"]

#: The seconds after which the engine has called a container unhealthy, and Argosy has had its own look.
_VERDICT_S = (RETRIES + 3) * CHECK_S


def shorten_timeout(trial):
    trial.project.services[trial.subject.name]["healthcheck"]["timeout"] = "1s"
    trial.deploy().require_success()
    trial.visitors.requests.clear()
    return trial.programs.running(trial.subject.name)


def slow_down(program):
    program.check_takes_s = 8.0


def send_visitors_away(trial):
    """Let only the ports decide. The simulated proxy calls the old port for each request, and would fail them all."""
    trial.visitors.path = ""


def is_served_without_delay(trial):
    return not has_failed_a_request(trial) and max(request.waited_s for request in trial.visitors.requests) < 1


@given("release-fragile-no_fault", "release-proxy-no_fault")
def test_a_slow_check_leaves_the_last_instance_its_visitors_and_doctor_reports_it(trial):
    [program] = shorten_timeout(trial)
    slow_down(program)
    trial.world.run(_VERDICT_S)
    assert is_served_without_delay(trial)
    assert "healthcheck.timeout" in trial.command("doctor").output
    program.check_takes_s = 0.0
    trial.world.run(2 * CHECK_S)
    assert "healthcheck.timeout" not in trial.command("doctor").output


@given("release-replicas-no_fault")
def test_a_healthy_instance_gets_the_visitors_of_one_with_a_slow_check(trial):
    slow, healthy = shorten_timeout(trial)
    slow_down(slow)
    trial.world.run(_VERDICT_S)
    assert [program for _, program in trial.cluster.entrance.servers()] == [healthy]
    slow_down(healthy)
    trial.world.run(_VERDICT_S)
    assert len(trial.cluster.entrance.servers()) == 2 and is_served_without_delay(trial)


@given("release-fragile-no_fault", "release-proxy-no_fault")
def test_a_version_with_a_slow_check_goes_live(trial):
    shorten_timeout(trial)
    afflict(trial, slow_down)
    release(trial).require_success()
    trial.world.run(_VERDICT_S)
    assert versions(trial) == [NEW] and not has_failed_a_request(trial)


@given("drain-fragile-no_fault")
def test_a_drain_accepts_a_slow_check_on_the_next_machine(trial):
    shorten_timeout(trial)
    afflict(trial, slow_down)
    trial.command("machine", "drain", HOME).require_success()
    trial.world.run(_VERDICT_S)
    assert trial.programs.running("app")[0].machine != HOME and not has_failed_a_request(trial)


@given("release-fragile-no_fault")
def test_a_version_that_hangs_is_rolled_back_and_the_failure_names_the_timeout(trial):
    def hang(program):
        program.check_takes_s = math.inf
        program.hangs = lambda: True

    shorten_timeout(trial)
    afflict(trial, hang)
    report = release(trial)
    assert report.status and "healthcheck.timeout" in report.output, report.output
    assert versions(trial) == [OLD] and not has_failed_a_request(trial)


@given("release-fragile-no_fault")
def test_a_check_that_never_ends_is_a_failure_but_closes_no_route(trial):
    [program] = shorten_timeout(trial)
    program.check_takes_s = math.inf
    trial.world.run(_VERDICT_S)
    assert is_served_without_delay(trial)
    assert "fails its health check" in trial.command("doctor").output


@given("release-fragile-no_fault")
def test_a_check_that_fails_slowly_closes_the_route(trial):
    [program] = shorten_timeout(trial)
    slow_down(program)
    program.fails_check = True
    trial.world.run(_VERDICT_S)
    assert trial.visitors.requests[-2].result is Result.FAILED


@given("release-fragile-no_fault")
def test_a_service_that_heals_is_replaced_when_its_checks_time_out(trial):
    trial.project.services["app"]["x-argosy"] = {"heal": True}
    trial.cluster.fleet.books.has_traffic = lambda *_: False  # Only planned stops are withdrawn first.
    [program] = shorten_timeout(trial)
    slow_down(program)
    trial.world.run(_VERDICT_S)
    assert not program.is_alive and versions(trial) == [OLD]


@given("release-unexposed-no_fault", "release-proxy-no_fault")
@pytest.mark.parametrize("port", [0, 7001], ids=["deaf", "moved"])
def test_a_service_that_a_route_needs_may_move_its_port_but_not_give_it_up(trial, port):
    send_visitors_away(trial)
    leave_port_undeclared(trial)
    trial.project.set_variable("web", "PORT", port)
    report = release(trial)
    assert (report.status, versions(trial)) == ((0, [NEW]) if port else (1, [OLD])), report.output
    assert port or ("nothing listens at port" in report.output and "serves_without" in report.output)


@given("release-unexposed-no_fault", "release-proxy-no_fault")
@pytest.mark.parametrize("folder", ["/sockets", "/run"], ids=["in a volume", "private"])
def test_a_service_may_move_to_a_unix_socket_that_others_can_reach(trial, monkeypatch, folder):
    monkeypatch.setattr(SimHandle, "find_socket_paths", lambda _, done: done((f"{folder}/web.sock",)))
    send_visitors_away(trial)
    trial.project.services["web"].setdefault("volumes", []).append("sockets:/sockets")
    trial.project.set_variable("web", "PORT", 0)
    report = release(trial)
    assert (report.status, versions(trial)) == ((0, [NEW]) if folder == "/sockets" else (1, [OLD])), report.output


@given("release-unexposed-no_fault")
def test_a_service_that_no_route_needs_may_give_up_its_port(trial):
    send_visitors_away(trial)
    trial.project.services["nginx"]["x-argosy"] = {"serves_without": ["web"]}
    trial.deploy().require_success()
    trial.project.set_variable("web", "PORT", 0)
    release(trial).require_success()


@given("release-unexposed-no_fault")
def test_a_person_may_return_to_a_version_that_never_listened(trial):
    send_visitors_away(trial)
    trial.command("app", "stop", APP, "web").require_success()
    trial.project.set_variable("web", "PORT", 0)
    trial.deploy().require_success()
    trial.command("app", "start", APP, "web").require_success()
    trial.project.set_variable("web", "PORT", 7000)
    release(trial).require_success()
    trial.command("app", "rollback", APP).require_success()
    assert versions(trial) == [OLD]


def err_for(seconds):
    def change(program):
        program.errs = lambda: program.shim.workloads.world.now < program.began + seconds

    return change


def timed_release(trial):
    began = trial.world.now
    return release(trial), trial.world.now - began


@given("release-readme-no_fault", "release-proxy-no_fault")
def test_a_version_that_answers_only_with_server_errors_is_rolled_back(trial):
    afflict(trial, err_for(math.inf))
    report, seconds = timed_release(trial)
    assert report.status and "web: shop.test has answered only with server errors" in report.output, report.output
    assert "for an answer that is no server error" in report.output
    assert DEADLINE_S < seconds < DEADLINE_S + 120 and set(versions(trial)) == {OLD}


@given("release-readme-no_fault")
def test_a_version_that_answers_with_errors_while_it_boots_goes_live_with_its_first_success(trial):
    afflict(trial, err_for(60))
    report, seconds = timed_release(trial)
    assert report.status == 0 and 60 < seconds < 75, report.output


@given("release-readme-no_fault")
def test_errors_during_a_migration_do_not_count(trial):
    def migrate(program):
        program.errs = lambda: trial.world.now < program.began + 2 * DEADLINE_S
        measure = program.measure
        statement = frozenset({"pool"})
        program.measure = lambda: measure()._replace(awaiting=statement) if program.errs() else measure()

    afflict(trial, migrate)
    report, seconds = timed_release(trial)
    assert report.status == 0 and seconds > 2 * DEADLINE_S, report.output


@given("release-readme-no_fault")
@pytest.mark.parametrize("situation", ["a crawler at a broken page", "no visitors", "the old version fails too"])
def test_errors_that_are_no_evidence_do_not_delay_a_release(trial, situation):
    if situation == "the old version fails too":
        err_for(math.inf)(trial.programs.running("web")[0])
        trial.world.run(10)
    else:
        trial.visitors.path = ""
    if situation == "a crawler at a broken page":  # It comes when the new version has the traffic.
        afflict(trial, lambda program: trial.world.call_later(6, lambda: setattr(trial.visitors, "path", "/feed")))
    afflict(trial, err_for(math.inf))
    report, seconds = timed_release(trial)
    assert report.status == 0 and seconds < 30, report.output
    assert has_failed_a_request(trial) == (situation != "no visitors")


@given("release-proxy-no_fault")
def test_a_dependency_that_is_not_healthy_excuses_server_errors(trial):
    def break_database(program):
        err_for(math.inf)(program)
        trial.programs.running(DATABASE)[0].fails_check = True

    afflict(trial, break_database)
    release(trial).require_success()
