"""A rollback that does not bring the old version back goes forward, and what looks like that does not."""

from __future__ import annotations

import json
import math
from dataclasses import replace
from itertools import groupby

import pytest

from .cluster import HOME
from .outcomes import DEADLINE_S
from .project import NEW, OLD
from .sites import APP, DATABASE, Service
from .test_choices import given, release, trial, versions
from .test_guesses import flat
from .visitors import Result

__all__ = ["trial"]

further = pytest.mark.thorough("a further case")


def at_starts(trial, service, version, change):
    def observe(program):
        if (program.service.name, program.version) == (service, version):
            change(program)

    trial.programs.observers.append(observe)


def exit_at_start(trial, service, version, while_true=lambda: True):
    def crash(program):
        if while_true():
            program.ready_at = math.inf
            trial.world.call_later(1.0, program.exit)

    at_starts(trial, service, version, crash)


def fail_only_at_first(trial, service="web"):
    """The new version exits until the old one has been started again."""
    count = len(trial.programs.all)

    def is_first_attempt():
        return not any(one.version == OLD for one in trial.programs.all[count:])

    exit_at_start(trial, service, NEW, is_first_attempt)


def history(trial, service="web"):
    started = (one.version for one in trial.programs.all if one.service.name == service)
    return [version for version, _ in groupby(started)]


def alerts(trial):
    problems = json.loads(trial.command("doctor", "--json").output)["problems"]
    return [(one["severity"], one["summary"]) for one in problems if one["id"].startswith("release-failed")]


def state(trial):
    return json.loads(trial.command("app", "status", APP, "--json").output)["state"]


def assert_serves(trial, version):
    trial.world.run(10)
    assert versions(trial) == [version], trial.describe()
    assert trial.visitors.requests[-4].result is Result.ANSWERED, trial.describe()


def assert_gone_forward(trial, report):
    assert report.status == 0 and "was put back" in flat(report), report.output
    assert_serves(trial, NEW)
    assert state(trial) == "running" and not alerts(trial)


@given("release-proxy-no_fault")
def test_another_service_than_the_failed_one_exits_and_visitors_hardly_wait_for_the_decision(trial):
    trial.project.set_variable("worker", "VERSION", NEW)
    trial.project.services["worker"]["deploy"]["update_config"] = {"monitor": "60s"}
    trial.project.services["worker"]["depends_on"] = {"web": {"condition": "service_healthy"}}
    fail_only_at_first(trial, "worker")
    exit_at_start(trial, "web", OLD)
    assert_gone_forward(trial, release(trial))
    refusals = [one for one in trial.programs.all if one.service.name == "web" and one.has_exited]
    assert trial.new_programs[-1].began - refusals[0].began < 10
    assert history(trial) == history(trial, "worker") == [OLD, NEW, OLD, NEW]


@given("release-proxy-no_fault")
@pytest.mark.parametrize("fault", ["fails_check", pytest.param("is_on_loopback", marks=further)])
def test_the_old_version_runs_but_does_not_get_ready(trial, fault):
    fail_only_at_first(trial)
    at_starts(trial, "web", OLD, lambda program: setattr(program, fault, True))
    assert_gone_forward(trial, release(trial))


def break_old_run(trial, timeout_s):
    """The old container keeps running, but cannot answer once the new version has started. That exits six times."""
    [old] = trial.programs.running("web")
    old.hangs = lambda: bool(trial.new_programs)
    trial.visitors.timeout_s = timeout_s
    exit_at_start(trial, "web", NEW, lambda: len(trial.new_programs) <= 6)


@given("release-readme-no_fault")
@pytest.mark.parametrize("timeout_s", [0.0, math.inf], ids=["errors", "hangs"])
def test_the_old_run_has_kept_running_but_its_site_does_not_answer(trial, timeout_s):
    break_old_run(trial, timeout_s)
    assert_gone_forward(trial, release(trial))


@given("release-readme-no_fault")
def test_a_site_that_was_down_before_is_no_reason_but_its_rollback_is_no_success(trial):
    break_old_run(trial, 0.0)
    [old] = trial.programs.running("web")
    old.hangs = lambda: True
    trial.world.run(40)
    report = release(trial)
    assert report.status and "its site answers with errors" in flat(report), report.output
    trial.world.run(60)
    assert versions(trial) == [OLD] and state(trial) == "degraded" and alerts(trial)[0][0] == "critical"
    old.hangs = lambda: False
    trial.world.run(40)
    assert state(trial) == "running" and alerts(trial)[0][0] == "warning"


@given("release-readme-no_fault")
def test_a_rollback_by_a_person_stands_and_fails_while_the_site_is_frozen(trial):
    break_old_run(trial, math.inf)
    release(trial, "--no-block").require_success()
    trial.world.run_until(lambda: trial.new_programs, 60)
    report = trial.command("app", "rollback", APP)
    assert report.status and "or not at all" in flat(report), report.output
    trial.world.run(60)
    assert versions(trial) == [OLD]


@given("release-readme-no_fault")
def test_a_rollback_to_an_earlier_release_fails_if_that_does_not_answer_either(trial):
    release(trial).require_success()
    trial.visitors.timeout_s = 0.0
    trial.programs.running(DATABASE)[0].hangs = lambda: True
    trial.world.run(40)
    report = trial.command("app", "rollback", APP)
    assert report.status and "is live, but does not work" in flat(report), report.output
    assert "may still be starting" in flat(report)
    assert versions(trial) == [OLD] and state(trial) == "degraded"


@given("release-proxy-no_fault")
def test_a_release_that_fails_again_is_live_with_an_alert_and_the_next_one_is_accepted(trial):
    is_repaired = False
    exit_at_start(trial, "web", NEW, lambda: not is_repaired)
    exit_at_start(trial, "web", OLD)
    report = release(trial)
    assert report.status and "is live, but does not work" in flat(report), report.output
    [(severity, summary)] = alerts(trial)
    assert severity == "critical" and "does not work" in summary and state(trial) == "degraded"
    is_repaired = True
    trial.project.set_variable("web", "FIX", 1)
    trial.deploy().require_success()
    assert_serves(trial, NEW)
    assert not alerts(trial)


@further
@given("release-proxy-no_fault")
def test_a_release_that_comes_up_later_ends_its_alert_also_after_a_new_leader_has_taken_over(trial):
    is_repaired = False
    exit_at_start(trial, "web", NEW, lambda: not is_repaired)
    exit_at_start(trial, "web", OLD)
    release(trial, "--no-block").require_success()
    trial.world.run_until(lambda: len(history(trial)) == 4, 120)
    trial.cluster.machines[HOME].crash(power=False)
    trial.cluster.machines[HOME].start()
    trial.world.run(120)
    is_repaired = True
    trial.world.run(180)
    assert_serves(trial, NEW)
    assert history(trial) == [OLD, NEW, OLD, NEW] and not alerts(trial)


@given("release-proxy-no_fault")
def test_a_database_that_is_down_explains_the_old_version(trial):
    exit_at_start(trial, DATABASE, OLD)
    at_starts(trial, "web", NEW, lambda _: [database.exit() for database in trial.programs.running(DATABASE)])
    exit_at_start(trial, "web", NEW)
    exit_at_start(trial, "web", OLD)
    report = release(trial)
    assert report.status and "was put back" not in flat(report), report.output
    assert trial.cluster.ask("app.releases", {"name": APP})[-1]["state"] == "failed"


@further
@given("release-readme-no_fault")
def test_a_site_that_still_serves_some_visitors_keeps_its_old_version(trial):
    [old] = trial.programs.running("web")
    old.hangs = lambda: bool(trial.new_programs) and trial.world.now % 10 < 5
    trial.visitors.timeout_s = 0.0
    exit_at_start(trial, "web", NEW)
    report = release(trial)
    assert report.status and "was put back" not in flat(report) and versions(trial) == [OLD], report.output


@given("release-proxy-no_fault")
def test_an_old_version_that_exits_once_and_then_starts_slowly_gets_its_time(trial):
    def start_slowly(program):
        program.ready_at = program.began + 80
        if not any(one.has_exited for one in trial.programs.all if one.version == OLD):
            trial.world.call_later(1.0, program.exit)

    exit_at_start(trial, "web", NEW)
    at_starts(trial, "web", OLD, start_slowly)
    report = release(trial)
    assert report.status and "was rolled back" in flat(report), report.output
    assert_serves(trial, OLD)


@given("release-proxy-no_fault")
def test_an_old_worker_is_no_reason_to_put_a_broken_site_back(trial):
    trial.project.set_variable("worker", "VERSION", NEW)
    exit_at_start(trial, "web", NEW)
    exit_at_start(trial, "worker", OLD)
    report = release(trial)
    assert report.status and "fails too" in flat(report), report.output
    trial.world.run(DEADLINE_S / 5)
    assert_serves(trial, OLD)


@given("release-proxy-no_fault")
def test_no_service_is_put_back_that_waits_for_a_failed_job(trial):
    def fail_halfway(job):
        trial.world.call_later(1.0, job.exit)
        trial.programs.running("web")[0].exit()

    trial.project.services["job"] = trial.project.services["worker"] | {"restart": "no", "volumes": []}
    trial.project.services["web"]["depends_on"]["job"] = {"condition": "service_completed_successfully"}
    trial.programs.site = replace(trial.site, services=(*trial.site.services, Service("job", is_job=True)))
    at_starts(trial, "job", OLD, fail_halfway)
    exit_at_start(trial, "web", OLD)
    report = release(trial)
    assert report.status and "fails too" in flat(report), report.output
    assert history(trial) == [OLD] and sum(one.service.name == "job" for one in trial.programs.all) == 1


def assert_rolled_back(trial, report):
    assert report.status and "was rolled back" in flat(report) and "put back" not in flat(report), report.output
    assert_serves(trial, OLD)


@given("release-proxy-no_fault")
@pytest.mark.parametrize("boot_s", [40.0, pytest.param(math.inf, marks=further)])
def test_an_old_version_that_answers_with_errors_after_its_start_gets_its_deadline(trial, boot_s):
    def boot(program):
        program.errs = lambda: trial.world.now < program.began + boot_s

    fail_only_at_first(trial)
    at_starts(trial, "web", OLD, boot)
    check = assert_rolled_back if boot_s < DEADLINE_S else assert_gone_forward
    check(trial, release(trial))


@given("release-readme-no_fault")
def test_a_page_that_has_never_worked_is_no_reason_to_put_a_broken_version_back(trial):
    def reload_broken_page():
        trial.visitors.path = "/report"
        old.errs = lambda: trial.visitors.path == "/report"

    [old] = trial.programs.running("web")
    exit_at_start(trial, "web", NEW)
    trial.world.call_later(4.0, lambda: setattr(trial.visitors, "path", ""))
    trial.world.call_later(6.0, reload_broken_page)
    report = release(trial)
    assert report.status and "put back" not in flat(report), report.output
    trial.visitors.path = "/"
    assert_serves(trial, OLD)


@given("release-unexposed-no_fault")
def test_an_old_version_may_exit_until_a_service_is_back_that_it_does_not_declare(trial):
    def start_slowly(program):
        program.ready_at = program.began + 40

    def is_backend_away():
        return not any(program.is_up for program in trial.programs.running("web"))

    del trial.project.services["nginx"]["depends_on"]
    for name in ("nginx", "web"):
        trial.project.services[name]["deploy"]["update_config"] = {"order": "stop-first"}
    trial.deploy().require_success()
    trial.project.set_variable("nginx", "VERSION", NEW)
    exit_at_start(trial, "web", NEW)
    at_starts(trial, "web", OLD, start_slowly)
    exit_at_start(trial, "nginx", OLD, is_backend_away)
    assert_rolled_back(trial, release(trial))


@given("release-readme-no_fault")
def test_a_new_leader_goes_on_judging_a_site_that_fails_after_its_rollback(trial):
    [old] = trial.programs.running("web")
    old.errs = lambda: bool(trial.new_programs)
    exit_at_start(trial, "web", NEW, lambda: len(trial.new_programs) <= 6)
    release(trial, "--no-block").require_success()
    trial.world.run_until(lambda: len(trial.new_programs) == 6, 120)
    trial.world.run(5)
    leader = trial.cluster.fleet.leader()
    leader.crash(power=False)
    leader.start()
    trial.world.run(90)
    assert_serves(trial, NEW)


@given("release-fragile-no_fault")
def test_a_version_that_has_gone_forward_gets_visitors_although_its_check_is_broken(trial):
    """Its image lacks the program of the check. Compose sends it visitors all the same."""
    trial.project.services["app"]["deploy"]["update_config"] = {"order": "stop-first"}
    at_starts(trial, "app", NEW, lambda program: setattr(program, "fails_check", True))
    exit_at_start(trial, "app", OLD)
    report = release(trial)
    assert report.status and "was put back" in flat(report), report.output
    assert_serves(trial, NEW)
    assert [severity for severity, _ in alerts(trial)] == ["critical"]


@given("release-two_routes-no_fault")
def test_an_old_version_that_serves_one_of_its_routes_has_come_back(trial):
    """Its second port, such as that of a setup page, stays closed after any restart."""
    trial.project.services["web"]["deploy"]["update_config"] = {"order": "stop-first"}
    exit_at_start(trial, "web", NEW)
    at_starts(trial, "web", OLD, lambda program: setattr(program, "other_ports", ()))
    report = release(trial)
    assert report.status and "was put back" not in flat(report), report.output
    assert versions(trial) == [OLD], trial.describe()
