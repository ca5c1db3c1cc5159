"""What a person is told about a replacement, and how they can decide otherwise."""

from __future__ import annotations

import json
import math
import re

import pytest

from .conditions import MIGRATION_S
from .outcomes import REPORT_S
from .project import NEW, OLD
from .sites import APP
from .table import TABLE
from .trial import open_trial
from .visitors import Result


@pytest.fixture
def trial(request, tmp_path):
    """A site with the condition of a combination, whose operation the test carries out itself."""
    with open_trial(TABLE[request.param], tmp_path) as trial:
        trial.begin()
        yield trial


def given(*names):
    return pytest.mark.parametrize("trial", names, indirect=True)


def release(trial, *options):
    trial.project.set_variable(trial.subject.name, "VERSION", NEW)
    return trial.deploy(*options)


def versions(trial):
    return [program.version for program in trial.programs.running(trial.subject.name) if program.is_up]


def has_failed_a_request(trial):
    return any(request.result is Result.FAILED for request in trial.visitors.requests)


@given("release-readme-migrates")
def test_one_alert_names_a_start_that_outlasts_its_deadline_and_a_rollback_ends_it(trial):
    def alerts():
        problems = json.loads(trial.command("doctor", "--json").output)["problems"]
        return [problem for problem in problems if "deadline" in json.dumps(problem)]

    release(trial, "--no-block").require_success()
    trial.world.run(MIGRATION_S / 3)
    assert not alerts()
    trial.world.run(MIGRATION_S / 3)
    [alert] = alerts()
    assert "app rollback" in json.dumps(alert)
    assert "still at work" in trial.command("app", "status", APP).output
    trial.project.set_variable("web", "FIX", 1)
    assert trial.deploy().status, "the next push must not end the migration"
    assert "the data may be half changed" in trial.command("app", "rollback", APP).output
    trial.world.run(30)
    assert versions(trial) == [OLD] and not alerts() and not has_failed_a_request(trial)


@given("release-proxy-sick_dependency")
def test_a_release_that_repairs_its_obstacle_goes_ahead(trial):
    trial.project.set_variable("db", "VERSION", NEW)
    release(trial).require_success()
    assert versions(trial) == [NEW] and not has_failed_a_request(trial)


@given("new_constraint-exclusive-no_fault")
def test_a_person_may_leave_a_written_file_behind(trial):
    refusal = trial.case.operation.run(trial)
    assert refusal.status and "--ignore-obstacles" in refusal.output and versions(trial) == [OLD]
    trial.deploy("--ignore-obstacles").require_success()
    assert [program.machine for program in trial.programs.running("web")] == [trial.cluster.spare]


@given("release-worker-sick_dependency", "release-proxy-sick_dependency", "release-fragile-sick_dependency")
def test_a_person_may_deploy_beside_an_unhealthy_dependency(trial):
    release(trial, "--ignore-obstacles").require_success()
    assert versions(trial) == [NEW]


@given("release-worker-sick_dependency", "release-fragile-sick_dependency")
def test_ignore_obstacles_also_reaches_a_release_that_is_waiting(trial):
    release(trial, "--no-block").require_success()
    trial.world.run(30)
    assert versions(trial) == [OLD]
    release(trial, "--ignore-obstacles").require_success()
    assert versions(trial) == [NEW]


@given("release-proxy-sick_dependency")
def test_the_old_version_returns_beside_an_ignored_obstacle(trial):
    trial.programs.observers.append(lambda program: program.version == NEW and trial.world.call_later(1, program.exit))
    assert release(trial, "--ignore-obstacles").status
    assert trial.new_programs and versions(trial) == [OLD], trial.describe()


@given("release-replicas-no_fault")
def test_ignore_obstacles_skips_no_job(trial):
    trial.programs.observers.append(lambda one: one.service.is_job and setattr(one, "exit", lambda status: None))
    trial.command("unit", "restart", "shop-migrate", "--no-block").require_success()
    trial.world.run(10)
    trial.project.services["web"]["deploy"]["update_config"] = {"order": "stop-first"}
    report = release(trial, "--ignore-obstacles")
    assert report.status and "migrate" in report.output and "--ignore-obstacles" not in report.output
    assert not trial.new_programs and versions(trial) == [OLD, OLD] and not has_failed_a_request(trial)


@given("restart-readme-no_fault")
def test_a_restart_can_stop_first(trial):
    [old] = trial.programs.running("web")
    output = trial.command("app", "restart", APP, "web", "--stop-first").output
    [new] = trial.programs.running("web")
    assert old.ended <= new.began and "had to wait" in output and not has_failed_a_request(trial)


@given("release-fragile-old_fails_check")
def test_an_unhealthy_instance_that_serves_survives_a_release_that_is_no_better(trial):
    [old] = trial.programs.running("app")
    trial.programs.observers.append(lambda program: setattr(program, "ready_at", math.inf))
    assert release(trial).status
    assert trial.programs.running("app") == [old] and not has_failed_a_request(trial)


@given("release-proxy-no_fault")
@pytest.mark.parametrize(("attempts", "version"), [(0, OLD), (4, NEW)])
def test_a_file_can_allow_more_exits_than_two(trial, attempts, version):
    def exit_three_times(program):
        if program in trial.new_programs[:3]:
            trial.world.call_later(1.0, program.exit)

    trial.programs.observers.append(exit_three_times)
    if attempts:
        trial.project.services["web"]["deploy"]["restart_policy"] = {"max_attempts": attempts, "window": "2m"}
    release(trial)
    assert versions(trial) == [version] and not has_failed_a_request(trial)


@given("release-proxy-no_fault")
def test_the_plan_has_one_line_for_each_changed_service_that_visitors_need(trial):
    def notes():
        trial.project.write()
        lines = trial.command("app", "plan", APP).output.splitlines()
        return {line.split()[1]: line for line in lines if " first" in line}

    for service in trial.site.services:
        trial.project.set_variable(service.name, "VERSION", NEW)
    found = notes()
    assert found.keys() == {"nginx", "web", "db"}
    assert "starts first: both versions run together" in found["nginx"] and "order: stop-first" in found["nginx"]
    assert "because it can write to /uploads; visitors wait" in found["web"] and "never a database" in found["web"]
    assert found["db"].endswith("stops first, because it is a database; visitors wait")

    trial.project.services["web"]["deploy"]["update_config"] = {"order": "start-first"}
    assert "both versions write to /uploads" in notes()["web"]
    assert "corrupts" not in trial.command("app", "plan", APP).output


@given("release-proxy-no_fault")
def test_nobody_waits_for_a_service_behind_a_proxy_that_starts_first(trial):
    trial.project.services["web"]["deploy"]["update_config"] = {"order": "start-first"}
    release(trial).require_success()
    assert max(request.waited_s for request in trial.visitors.requests) < 1 and not has_failed_a_request(trial)


@given("release-proxy-no_fault")
@pytest.mark.parametrize(("has_check", "wait_s"), [(True, 10), (False, 30)])
def test_a_service_behind_a_proxy_may_drop_a_port_that_its_file_still_exposes(trial, has_check, wait_s):
    web = trial.project.services["web"]
    web["expose"].append(9100)
    if not has_check:
        del web["healthcheck"]
    trial.project.set_variable("web", "OTHER_PORTS", 9100)
    trial.deploy().require_success()
    trial.project.set_variable("web", "OTHER_PORTS", "")
    report = release(trial)
    assert report.status == 0 and "refused" not in report.output, report.output
    assert max(request.waited_s for request in trial.visitors.requests) < wait_s and not has_failed_a_request(trial)


@given("release-readme-awaits_lock")
def test_a_release_says_that_the_site_has_hung(trial):
    report = release(trial)
    assert report.status == 0 and "stopped the old version of shop-web.service early" in report.output


def hang(trial):
    for program in trial.programs.running("web"):
        program.hangs = lambda: True


def close_port(trial):
    for program in trial.programs.running("nginx"):
        program.port += 1000


@given("release-proxy-no_fault")
@pytest.mark.parametrize(("fault", "words"), [(hang, "answers nothing"), (close_port, "answers 503")])
def test_a_route_that_is_down_degrades_an_application_whose_units_are_healthy(trial, fault, words):
    def states():
        status = json.loads(trial.command("app", "status", APP, "--json").output)
        [listed] = json.loads(trial.command("app", "list", "--json").output)
        assert status["healthy"] == status["units"]
        return {(row["state"], words in row["detail"]) for row in (status, listed)}

    assert states() == {("running", False)}
    fault(trial)
    trial.world.run(70)
    assert states() == {("degraded", True)}


@given("release-readme-no_fault")
@pytest.mark.parametrize("timeout_s", [math.inf, 30])
def test_a_lock_is_freed_although_an_earlier_one_has_made_the_route_look_slow(trial, timeout_s):
    trial.visitors.timeout_s = timeout_s
    [old] = trial.programs.running("web")
    began = trial.world.now
    trial.cluster.entrance.times.clear()  # The site is quiet.
    old.hangs = lambda: trial.world.now < began + 20
    trial.world.run(25)

    def await_lock(program):
        program.activity = "awaits a lock"
        program.is_held_up = lambda: old.is_alive
        old.hangs = lambda: True

    trial.programs.observers.append(await_lock)
    release(trial, "--no-block").require_success()
    trial.world.run(120)
    assert versions(trial) == [NEW] and trial.works()


@given("release-fragile-no_fault")
@pytest.mark.parametrize(("crashes", "status"), [(0, 0), (1, 0), (100, 1)])
def test_the_outage_of_a_new_database_port_lasts_until_its_client_stays_up(trial, crashes, status):
    """The old client cannot reach the new port, and the new one migrates for longer than visitors are held."""
    clients = []

    def migrate_and_crash(program):
        if program.called_port == 5433:
            clients.append(program)
            program.activity = "migrates"
            program.ready_at = program.began + 50
            if len(clients) <= crashes:
                trial.world.call_later(55, program.exit)

    trial.programs.observers.append(migrate_and_crash)
    trial.project.services["app"]["restart"] = "always"
    trial.project.services["db"]["expose"] = [5433]
    trial.project.set_variable("db", "PORT", 5433)
    trial.project.set_variable("app", "CALLED_PORT", 5433)
    report = trial.deploy()
    # There is one request each second. One that a crash cuts off was not refused.
    failed = sum(one.result is Result.FAILED and "has ended" not in one.why for one in trial.visitors.requests)
    [stated_s] = re.findall(r"refused for (\d+) s", report.output)
    assert report.status == status and clients, report.output
    assert int(stated_s) == pytest.approx(failed, abs=REPORT_S), report.output
