"""What visitors and the client see of the restart of a whole application."""

from __future__ import annotations

from dataclasses import replace

import pytest

from argosy.cli.session import FAILED

from .programs import Programs
from .sites import APP, DATABASE, Service, Site
from .table import TABLE
from .test_lost_hosts import _lose_link
from .trial import open_trial
from .visitors import Result

_FURTHER = pytest.mark.thorough("A further condition of a restart that runs before each merge.")


@pytest.fixture
def trial(request, tmp_path):
    with open_trial(TABLE[f"restart-{getattr(request, 'param', 'proxy')}-no_fault"], tmp_path) as trial:
        trial.begin()
        yield trial


def _starts(trial):
    return [program for program in trial.programs.all if program.began >= trial.began]


def _failures(trial):
    return [request.why for request in trial.visitors.requests if request.result is Result.FAILED]


@pytest.mark.thorough("It needs a large application.")
def test_thirty_services_take_fifteen_seconds(tmp_path, monkeypatch):
    monkeypatch.setattr(Programs, "check_s", 0.5)
    store = Service("store", has_check=True, start_s=0.0)
    keys = {"depends_on": {"store": {"condition": "service_healthy"}}}
    clients = [Service(f"client{number}", start_s=0.0, keys=keys) for number in range(29)]
    case = replace(TABLE["restart-worker-no_fault"], site=Site("thirty", (*clients, store), main="store"))
    with open_trial(case, tmp_path) as trial:
        trial.begin()
        trial.command("app", "restart", APP).require_success()
        assert trial.world.now - trial.began <= 15
        assert _starts(trial)[0].service is store and len(_starts(trial)) == 30


@pytest.mark.parametrize("trial", ["readme"], indirect=True)
def test_a_known_database_goes_first_without_depends_on(trial):
    trial.command("app", "restart", APP).require_success()
    trial.world.run(5)
    database, *others = _starts(trial)
    assert database.service.name == DATABASE and all(other.began >= database.ready_at for other in others)
    assert trial.works() and not set(trial.old_programs).intersection(trial.programs.running())
    assert not _failures(trial), trial.describe()


def test_slow_starts_keep_their_order_and_fail_no_request_although_the_link_is_lost(trial, monkeypatch):
    trial.programs.observers.append(lambda program: setattr(program, "ready_at", program.began + 40))
    _lose_link(trial, monkeypatch, gap_s=8)
    trial.command("app", "restart", APP).require_success()
    names = [program.service.name for program in _starts(trial)]
    assert names[0] == DATABASE and sorted(names[1:3]) == ["web", "worker"] and names[3:] == ["nginx"]
    assert trial.works() and not _failures(trial), trial.describe()


@_FURTHER
def test_a_service_that_exits_with_its_database_does_not_wait_for_the_end_of_the_hold(tmp_path):
    case = TABLE["restart-proxy-no_fault"]
    services = tuple(replace(service, restarts=False) for service in case.site.services)
    with open_trial(replace(case, site=replace(case.site, services=services)), tmp_path) as trial:
        trial.begin()
        [nginx] = trial.programs.running("nginx")
        trial.programs.observers.append(lambda program: program.service.name == DATABASE and nginx.exit())
        trial.command("app", "restart", APP).require_success()
        assert trial.works() and not _failures(trial), trial.describe()


@_FURTHER
def test_a_crash_soon_after_progress_is_no_reason_to_time_out(trial):
    def delay(program):
        if program.service.name == DATABASE:
            program.ready_at = program.began + 40
        elif program.service.name == "web":
            program.ready_at = program.began + 30
            if [one.service for one in _starts(trial) if one is not program].count(program.service) == 0:
                trial.world.call_later(1, program.exit)

    trial.programs.observers.append(delay)
    trial.command("app", "restart", APP).require_success()
    assert trial.works()


@_FURTHER
@pytest.mark.parametrize("trial", ["fragile"], indirect=True)
def test_a_service_that_fails_keeps_its_old_container_and_is_named(trial):
    trial.programs.observers.append(
        lambda program: program.service.name == "app" and trial.world.call_later(1, program.exit)
    )
    report = trial.command("app", "restart", APP)
    assert report.status == FAILED and "not restarted: shop-app.service" in report.output, report.output
    trial.world.run(15)
    assert trial.works() and not _failures(trial)


@_FURTHER
def test_held_visitors_are_answered_before_an_undeclared_dependency_stops(tmp_path):
    case = TABLE["restart-readme-no_fault"]
    api = Service("api", 8000, calls=DATABASE)
    site = replace(case.site, services=(Service("web", 80, calls="api"), api, case.site.service(DATABASE)))
    with open_trial(replace(case, site=site), tmp_path) as trial:
        trial.begin()
        trial.programs.observers.append(
            lambda program: program.service.name == DATABASE and setattr(program, "ready_at", program.began + 20)
        )
        trial.command("app", "restart", APP).require_success()
        database = _starts(trial)[0]
        held = [request for request in trial.visitors.requests if database.began < request.began < database.ready_at]
        assert {request.result for request in held} == {Result.ANSWERED}, trial.describe()
