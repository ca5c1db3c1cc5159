"""A release whose migration waits for an old version's lock takes Compose's order."""

from __future__ import annotations

import math
from contextlib import contextmanager
from dataclasses import replace

import pytest

from argosy_core.rules.ingress.proxy import HOLD_S

from ..ports.processes import SimHandle
from .project import NEW, OLD
from .sites import APP, DATABASE, SITES, UPLOADS, Service, Site
from .table import TABLE
from .trial import open_trial
from .visitors import Result

_DEADLINE_S = 300
_DB = SITES[0].service(DATABASE)
_WEB = Service("web", 80, calls=DATABASE, has_check=True)
_SOLE_WEB = replace(_WEB, writes=UPLOADS, keys={"volumes": [f"uploads:{UPLOADS}"]})
_REPLICAS = replace(_WEB, keys={"deploy": {"replicas": 3}})
_WORKER = Service("worker", calls=DATABASE, keys={"depends_on": {"web": {"condition": "service_healthy"}}})
_JOB = Service("migrate", is_job=True, restarts=False)
_AFTER_JOB = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
_STARTS_FIRST = {"deploy": {"update_config": {"order": "start-first"}}}
_GATED_WEB = replace(_WEB, keys=_AFTER_JOB)
_PROXY = Service("nginx", 80, calls="web", keys={"depends_on": {"web": {"condition": "service_started"}}})


@contextmanager
def site_of(folder, *services, voters=1):
    """Deploy these services and a database. The first one has the route."""
    case = TABLE["release-readme-no_fault"]
    condition = replace(case.condition, layout=case.layout._replace(voters=voters))
    with open_trial(
        replace(case, site=Site("blocked", (*services, _DB), main="web"), condition=condition), folder
    ) as trial:
        trial.begin()
        yield trial


def migrate(trial, migrator, holder="", seconds=5.0, blocks_pages=True):
    """Let the first new program of a service await one statement, which lasts some seconds once no holder is left."""
    holders = trial.programs.running(holder) if holder else []
    waiting = []

    def await_statement(program):
        if program.service.name != migrator or program.version != NEW or waiting:
            return
        waiting.append(program)
        program.activity = "awaits a lock"
        program.ready_at = math.inf
        if program.service.is_job:  # It ends with its statement.
            finish = program.exit
            program.exit = lambda status: finish(status) if program.is_up else None
        for old in trial.old_programs if blocks_pages else ():
            old.hangs = lambda: program.is_alive and any(one.is_alive for one in holders)
        proceed(program)

    def proceed(program):
        if any(old.is_alive for old in holders):
            trial.world.call_later(1, lambda: proceed(program))
            return
        program.activity = "migrates"
        program.ready_at = trial.world.now + seconds
        if program.service.is_job:
            trial.world.call_later(seconds + 0.1, lambda: program.exit(0))

    trial.programs.observers.append(await_statement)
    return waiting


def release(trial, *options):
    """Change every service but the database and nginx."""
    for name in trial.project.services.keys() - {DATABASE, _PROXY.name}:
        trial.project.set_variable(name, "VERSION", NEW)
    return trial.deploy(*options)


def running(trial):
    return sorted((program.service.name, program.version) for program in trial.programs.running() if program.is_up)


def assert_runs(trial, version):
    """All instances of the project's services have this version, and the database has never been restarted."""
    names = (name for name in trial.project.services if name not in (DATABASE, "migrate"))
    wanted = [
        (name, OLD if name == _PROXY.name else version) for name in names for _ in range(trial.project.replicas(name))
    ]
    assert running(trial) == sorted([(DATABASE, OLD), *wanted]), trial.describe()
    assert set(trial.programs.running(DATABASE)) <= set(trial.old_programs) and not trial.programs.damage


@pytest.mark.parametrize(
    ("services", "migrator", "holder"),
    [
        pytest.param((_GATED_WEB, _JOB), "migrate", "web", id="a job waits for the site"),
        pytest.param((_GATED_WEB, _WORKER, _JOB), "migrate", "worker", id="a job waits for a worker"),
        pytest.param((_SOLE_WEB, _WORKER), "web", "worker", id="the site is away, and waits for a worker"),
        pytest.param((_WEB, _WORKER), "web", "worker", id="an overlap waits for a worker"),
        pytest.param((_REPLICAS,), "web", "web", id="a replica waits for the others"),
        pytest.param((_PROXY, replace(_SOLE_WEB, port=8000), _WORKER), "web", "worker", id="behind a proxy"),
        pytest.param((_PROXY, replace(_WEB, port=8000, keys=_STARTS_FIRST)), "web", "web", id="an overlap behind it"),
        pytest.param((_PROXY, replace(_REPLICAS, port=8000)), "web", "web", id="replicas behind it"),
        pytest.param((replace(_PROXY, name="front"), replace(_REPLICAS, port=8000)), "web", "web", id="it changes too"),
    ],
)
def test_the_old_runs_stop_and_come_back_with_their_new_files(tmp_path, services, migrator, holder):
    with site_of(tmp_path, *services) as trial:
        waiting = migrate(trial, migrator, holder)
        report = release(trial)
        assert report.status == 0 and f"shop-{holder}" in report.output.partition("stopped the old")[2], (
            trial.describe()
        )
        assert waiting[0].ready_at - waiting[0].began < HOLD_S + 15, trial.describe()
        assert_runs(trial, NEW)
        stopped_at = max(old.ended for old in trial.old_programs if old.service.name == holder)
        later = [request for request in trial.visitors.requests if request.began > stopped_at]
        if not trial.site.service("web").writes:  # Otherwise the site has been away for longer than a hold lasts.
            assert later and not any(request.result is Result.FAILED for request in later), trial.describe()


def test_a_removed_service_stops_too(tmp_path):
    with site_of(tmp_path, _WEB, _WORKER) as trial:
        migrate(trial, "web", "worker")
        del trial.project.services["worker"]
        release(trial).require_success()
        assert_runs(trial, NEW)


@pytest.mark.parametrize("services", [(_REPLICAS, _WORKER), (_GATED_WEB, _WORKER, _JOB)], ids=["replicas", "job"])
def test_a_rollback_brings_them_back(tmp_path, services):
    with site_of(tmp_path, *services) as trial:
        migrate(trial, "migrate" if _JOB in services else "web", "worker", seconds=1000)
        release(trial, "--no-block").require_success()
        trial.world.run(70)
        assert running(trial) == [(DATABASE, OLD)], trial.describe()
        trial.command("app", "rollback", APP).require_success()
        trial.world.run(10)
        trial.programs.damage.clear()  # A person has cut the migration off.
        assert_runs(trial, OLD)
        assert sum(program.version == NEW for program in trial.programs.all) == 1, trial.describe()


def test_a_new_leader_brings_them_back(tmp_path):
    with site_of(tmp_path, _REPLICAS, _WORKER, voters=3) as trial:
        migrate(trial, "web", "worker", seconds=40)
        release(trial, "--no-block").require_success()
        trial.wait_until(lambda: not trial.programs.running("worker"), 60)
        trial.switch_off(trial.cluster.fleet.leader().name)
        trial.world.run(120)
        assert_runs(trial, NEW)


def test_without_visitors_it_waits_until_the_deadline(tmp_path):
    with site_of(tmp_path, _WEB, _WORKER) as trial:
        trial.visitors._visit = lambda: None
        trial.world.run(5)
        migration = migrate(trial, "web", "worker")
        release(trial).require_success()
        assert _DEADLINE_S < migration[0].ready_at - migration[0].began < _DEADLINE_S + 30
        assert_runs(trial, NEW)


def test_a_long_statement_beside_a_site_that_answers_stops_nothing(tmp_path):
    with site_of(tmp_path, _WEB, _WORKER) as trial:
        waiting = migrate(trial, "web", seconds=_DEADLINE_S + 60, blocks_pages=False)
        report = release(trial)
        assert report.status == 0 and "stopped the old" not in report.output, report.output
        assert min(old.ended for old in trial.old_programs) > waiting[0].ready_at
        assert not any(request.result is Result.FAILED for request in trial.visitors.requests)


def test_what_the_migration_may_need_keeps_running(tmp_path):
    """All of these are changed, and wait for the job. Only ``api`` is in its ``depends_on``."""
    job = replace(_JOB, keys={"depends_on": {"api": {"condition": "service_started"}}})
    api = Service("api", 7000, writes=UPLOADS, keys=_SOLE_WEB.keys)  # It keeps data, so the job runs before its update.
    servers = [api, Service("pooler", 6432), Service("cache", 6379), Service("search", 7700)]
    with site_of(tmp_path, _GATED_WEB, job, *servers, Service("admin", 9000)) as trial:
        trial.project.set_variable("migrate", "SEARCH_URL", "http://search:7700")
        trial.project.set_variable("migrate", "SITE_URL", "http://web")
        migrate(trial, "migrate", "web", seconds=1000)
        release(trial, "--no-block").require_success()
        trial.world.run(70)
        assert running(trial) == sorted((service.name, OLD) for service in (_DB, *servers))


def test_a_known_lock_is_freed_at_the_deadline_although_the_site_answers(tmp_path, monkeypatch):
    """The job reaches its database through a tunnel, which only its connection shows."""

    def answer_probe(handle, argv, done):
        lines = "schema 1\nbusy 40000\nlocked 40000" if trial.programs.running("worker") else "schema 1"
        handle._owner.machine.later(0.2, lambda: done(lines))

    def connect_to_tunnel(program):
        measure = program.measure
        program.measure = lambda: measure()._replace(peer_ports=frozenset({7000}))

    with site_of(tmp_path, _GATED_WEB, _WORKER, _JOB, Service("tunnel", 7000)) as trial:
        monkeypatch.setattr(SimHandle, "read_inside", answer_probe)
        trial.programs.observers.append(connect_to_tunnel)
        migrate(trial, "migrate", "worker", seconds=1000, blocks_pages=False)
        release(trial, "--no-block").require_success()
        trial.world.run(_DEADLINE_S - 10)
        assert all(old.is_alive for old in trial.old_programs)
        trial.world.run(40)
        assert running(trial) == [(DATABASE, OLD), ("tunnel", OLD)], trial.describe()
