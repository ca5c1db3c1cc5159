"""Each guess of a release, together with the situation that looks like it."""

from __future__ import annotations

import json
import math
from copy import deepcopy
from dataclasses import replace
from itertools import groupby

import msgspec
import pytest

from actors.unit.start_checks import StartChecks

from .cluster import HOME
from .outcomes import DEADLINE_S
from .project import NEW, OLD
from .sites import APP, Service
from .test_choices import given, has_failed_a_request, release, trial, versions
from .visitors import Result

__all__ = ["trial"]


def afflict(trial, change):
    """Change each start of the subject that has the new version."""
    trial.programs.observers.append(lambda program: change(program) if program in trial.new_programs else None)


def flat(report):
    return " ".join(report.output.split())


def life_s(trial):
    first = trial.new_programs[0]
    return first.ended - first.began


@given("release-proxy-idle_pool")
def test_an_idle_start_ends_at_its_deadline_and_its_error_is_shown_long_before(trial):
    report = release(trial)
    assert report.status and versions(trial) == [OLD]
    assert DEADLINE_S - 10 < life_s(trial) < DEADLINE_S + 10
    assert report.output.index("SIGNING_KEY is not set") < report.output.index("rolled back"), report.output
    assert "may be half changed" in report.output and "start_period" in report.output


@given("release-proxy-idle_pool")
def test_doctor_and_a_refusal_name_the_rollback_and_its_risk(trial):
    release(trial, "--no-block").require_success()
    trial.world.run(200)
    doctor = trial.command("doctor").output
    trial.project.set_variable("web", "FIX", 1)
    for output in (doctor, trial.deploy().output):
        assert f"app rollback {APP}" in output and "half changed" in " ".join(output.split())
        assert "unit restart" not in output


@given("release-readme-idle_pool")
def test_signs_of_life_get_three_deadlines_while_the_old_version_serves(trial):
    release(trial, "--no-block").require_success()
    trial.world.run(DEADLINE_S + 20)
    assert "passed its deadline" in trial.command("doctor").output
    trial.world.run(2 * DEADLINE_S)
    assert 3 * DEADLINE_S - 10 < life_s(trial) < 3 * DEADLINE_S + 10
    assert versions(trial) == [OLD] and not has_failed_a_request(trial)


@given("release-readme-idle_pool")
def test_that_allowance_ends_with_the_old_version(trial):
    [old] = trial.programs.running("web")
    trial.world.call_later(DEADLINE_S + 60, old.exit)
    assert release(trial).status
    assert life_s(trial) < DEADLINE_S + 70 and versions(trial) == [OLD]


@given("release-proxy-migrates")
@pytest.mark.parametrize("exits", [False, True], ids=["boots", "exits first"])
def test_a_long_migration_is_followed_by_a_whole_deadline_to_boot(trial, exits):
    def boot_slowly(program):
        def end_migration():
            program.activity = ""
            if exits:
                program.exit(100)

        if program is trial.new_programs[0]:
            trial.world.call_later(program.ready_at - program.began, end_migration)
            program.ready_at += DEADLINE_S - 60
        else:
            program.activity = ""
            program.ready_at = program.began + DEADLINE_S - 60

    afflict(trial, boot_slowly)
    release(trial).require_success()
    assert versions(trial) == [NEW]


@given("release-proxy-migrates")
def test_a_new_host_process_leaves_a_start_its_time_to_boot(trial, monkeypatch):
    """Hosts before 0.11.0 do not note when a start has last worked."""
    release(trial, "--no-block").require_success()
    trial.world.run_until(lambda: trial.new_programs, 60)
    [program] = trial.new_programs
    trial.world.run(program.ready_at - program.began - 60)
    program.activity = "idles"
    adopt = StartChecks.adopt

    def adopt_without_note(checks, spec):
        checks._workload.note(msgspec.structs.replace(checks._workload.notes, at_work_until=0.0))
        adopt(checks, spec)

    monkeypatch.setattr(StartChecks, "adopt", adopt_without_note)
    trial.cluster.machines[HOME].crash(power=False)
    trial.cluster.machines[HOME].start()
    trial.world.run(90)
    assert versions(trial) == [NEW], trial.describe()


@given("release-readme-no_fault")
@pytest.mark.parametrize("activity", ["idles", "retries"])
def test_slow_requests_do_not_stop_the_old_version_unless_the_new_one_awaits_a_statement(trial, activity):
    def boot_slowly(program):
        program.activity = activity
        program.ready_at = program.began + 40

    afflict(trial, boot_slowly)
    trial.visitors.work_s = 25.0
    report = release(trial)
    assert report.status == 0 and "stopped the old" not in report.output and not has_failed_a_request(trial)


@given("release-readme-migrates")
def test_slow_requests_beside_a_long_statement_get_their_usual_time(trial):
    trial.visitors.work_s = 25.0
    release(trial, "--no-block").require_success()
    trial.world.run(120)
    assert not trial.old_programs[-1].has_exited
    assert all(request.result is Result.ANSWERED for request in trial.visitors.requests if request.sent_at)


@given("release-proxy-other_port", "release-two_routes-closed_second_port")
def test_the_queries_of_a_program_that_has_started_do_not_extend_its_deadline(trial):
    afflict(trial, lambda program: setattr(program, "polls_per_s", 10))
    release(trial, "--no-block").require_success()
    trial.world.run(DEADLINE_S + 30)
    assert versions(trial) == [OLD], trial.describe()


@given("release-proxy-other_port")
def test_a_rollback_and_the_requests_that_are_held_for_it_do_not_wait_for_each_other(trial):
    afflict(trial, lambda program: setattr(program, "polls_per_s", 10))
    release(trial, "--no-block").require_success()
    trial.world.run(DEADLINE_S + 60)
    returned = next(one for one in trial.programs.running("web") if one.version == OLD)
    waits = [request.waited_s for request in trial.visitors.requests if request.sent_at > returned.began]
    assert waits and max(waits) < 10, trial.describe()


@given("drained_release-readme-migrates")
def test_a_drain_waits_for_a_migration_without_a_check_that_replaces_nothing(trial):
    trial.command("app", "stop", APP, "web").require_success()
    release(trial, "--no-block").require_success()
    trial.world.run(100)
    report = trial.command("machine", "drain", HOME)
    assert report.status == 0 and "at work on data" in report.output, report.output
    first, *others = trial.new_programs
    assert all(other.began >= first.ready_at for other in others), trial.describe()


@given("restart-two_routes-closed_second_port")
def test_a_closed_second_port_does_not_take_the_main_route_down(trial):
    report = trial.command("app", "restart", APP, "web")
    assert report.status and "nothing listens at port 3000, or" in report.output
    assert not has_failed_a_request(trial) and max(request.waited_s for request in trial.visitors.requests) < 10


@given("restart-two_routes-closed_second_port")
def test_a_port_that_has_closed_long_ago_is_not_required(trial):
    trial.programs.running("web")[0].other_ports = ()
    trial.world.run(60)
    trial.command("app", "restart", APP, "web").require_success()


def leave_port_undeclared(trial):
    if trial.project.services[trial.subject.name].pop("expose", None):
        trial.deploy().require_success()


@given("release-unexposed-on_loopback", "release-proxy-on_loopback")
def test_a_service_that_declares_no_port_is_rolled_back_if_it_listens_only_on_loopback(trial):
    leave_port_undeclared(trial)
    report = release(trial)
    assert report.status and "loopback" in report.output and versions(trial) == [OLD], report.output
    assert not has_failed_a_request(trial)


@given("release-unexposed-migrates", "release-proxy-migrates")
def test_a_side_port_does_not_hide_the_migration_of_a_service_that_declares_no_port(trial):
    leave_port_undeclared(trial)
    afflict(trial, lambda program: setattr(program, "side_ports", (4369,)))
    release(trial, "--no-block").require_success()
    trial.world.run(DEADLINE_S + 30)
    assert not trial.programs.damage, trial.describe()


@given("release-proxy-no_fault")
def test_a_passing_check_and_a_side_port_do_not_hide_a_migration_of_quick_statements(trial):
    def migrate(program):
        program.side_ports = (4369,)
        program.passes_check = lambda: True
        program.activity = "backfills"
        program.ready_at = program.began + DEADLINE_S + 90

    afflict(trial, migrate)
    release(trial).require_success()


@given("release-unexposed-no_fault")
def test_a_service_that_polls_for_jobs_may_change_its_undeclared_port(trial):
    afflict(trial, lambda program: setattr(program, "polls_per_s", 10))
    trial.project.set_variable("web", "PORT", 7001)
    release(trial).require_success()


def convert_in_stages(trial, stages):
    """The new version exits after each stage of its conversion, and the old one refuses converted data."""

    def start(program):
        if program.service is not trial.subject:
            return
        is_refused = program.version == OLD and stages < math.inf
        if is_refused or (program.version == NEW and len(trial.new_programs) <= stages):
            trial.world.call_later(2.0, lambda: program.exit(100))

    trial.programs.observers.append(start)


@given("release-proxy-no_fault")
def test_an_upgrade_goes_forward_if_the_old_version_exits_too_and_no_job_runs_again(trial):
    trial.project.services["job"] = trial.project.services["worker"] | {"restart": "no", "volumes": []}
    trial.project.services["web"]["depends_on"]["job"] = {"condition": "service_completed_successfully"}
    trial.programs.site = replace(trial.site, services=(*trial.site.services, Service("job", is_job=True)))
    convert_in_stages(trial, 2)
    report = release(trial)
    assert report.status == 0 and versions(trial) == [NEW], report.output
    assert "was put back" in flat(report) and "max_attempts" in report.output
    assert sum(program.service.name == "job" for program in trial.programs.all) == 1
    assert not has_failed_a_request(trial)
    assert [row["state"] for row in json.loads(trial.command("app", "releases", APP, "--json").output)].count(
        "failed"
    ) == 0


@given("release-proxy-no_fault")
@pytest.mark.parametrize(
    ("is_gate", "monitor", "expected"),
    [(False, "1ms", "cache job cache cache"), (False, "60s", "cache cache cache job"), (True, "1ms", "cache job")],
    ids=["emptied-again", "not-run-before", "not-rolled-back"],
)
def test_going_forward_names_a_job_if_it_empties_its_service_again(trial, is_gate, monitor, expected):
    services = trial.project.services
    services["cache"] = deepcopy(services["worker"]) | {"volumes": [], "depends_on": {}}
    services["cache"]["deploy"]["update_config"] = {"monitor": monitor}
    services["job"] = services["worker"] | {"restart": "no", "volumes": [], "depends_on": ["cache"]}
    services["job"]["deploy"] = services["job"]["deploy"] | {"mode": "replicated-job"}
    if is_gate:
        services["worker"]["depends_on"] = {"job": {"condition": "service_completed_successfully"}}
    added = (Service("cache", start_s=0.1), Service("job", is_job=True, start_s=0.1))
    trial.programs.site = replace(trial.site, services=(*trial.site.services, *added))
    trial.deploy().require_success()
    trial.project.set_variable("cache", "VERSION", NEW)
    convert_in_stages(trial, 6)  # The first exits do not count, because the new cache may begin to migrate.
    report = release(trial)
    assert report.status == 0 and "was put back" in flat(report), report.output
    starts = [program.service.name for program in trial.programs.all if program.service in added]
    assert starts == ["cache", "job", *expected.split()]
    assert ("'argosy unit restart shop-job" in report.output) == (starts[-1] == "cache")


@given("release-proxy-no_fault")
def test_a_release_that_has_gone_forward_stays_although_it_fails(trial):
    convert_in_stages(trial, 100)
    report = release(trial)
    trial.world.run(200)
    assert report.status and "is live, but does not work" in flat(report), report.output
    versions_in_turn = [
        version for version, _ in groupby(one.version for one in trial.programs.all if one.service is trial.subject)
    ]
    assert versions_in_turn == [OLD, NEW, OLD, NEW]


@given("release-proxy-no_fault")
def test_no_release_goes_forward_if_the_old_version_works(trial):
    convert_in_stages(trial, math.inf)
    report = release(trial)
    assert report.status and "two exits" in report.output and "max_attempts" in report.output
    assert len(trial.new_programs) <= 3 and versions(trial) == [OLD]


@given("release-proxy-no_fault")
def test_no_release_goes_forward_after_a_person_has_asked_for_the_rollback(trial):
    convert_in_stages(trial, 2)
    release(trial, "--no-block").require_success()
    trial.world.run_until(lambda: len(trial.new_programs) > 1 and trial.new_programs[1].has_exited, 60)
    trial.command("app", "rollback", APP)
    trial.world.run(120)
    assert [one for one in trial.programs.all if one.service is trial.subject][-1].version == OLD
