"""A worker counts as ready at once. A drain waits for its migration all the same, but not for its jobs."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from ..ports.processes import SimHandle
from .cluster import HOME
from .project import NEW
from .table import TABLE
from .trial import open_trial

_START = "the start of shop-worker.service, which is at work on data"
#: The seconds in which a worker's release goes live, and those in which its watch ends after its last work.
_LIVE_S = 20
_QUIET_S = 30
_DEADLINE_S = 300


@dataclass
class Database:
    """What the probes find. Each of ``changing`` has another value every time."""

    changing: tuple[str, ...] = ()
    #: The machine of each probe.
    probes: list[str] = field(default_factory=list)

    def answer(self, handle, argv, done):
        self.probes.append(handle._owner.machine.name)
        lines = (f"{name} {len(self.probes) if name in self.changing else 0}" for name in ("schema", "rows"))
        done("\n".join(lines))


@pytest.fixture
def database(monkeypatch):
    database = Database()
    monkeypatch.setattr(SimHandle, "read_inside", lambda *arguments: database.answer(*arguments))
    return database


@pytest.fixture
def trial(database, tmp_path):
    """A worker and its database, on an agent. Each later worker queries ten times a second."""

    def connect(program):
        if program.service.name == "worker":
            program.polls_per_s = 10

    with open_trial(TABLE["drain-worker-no_fault"], tmp_path) as trial:
        trial.programs.observers.append(connect)
        database.probes.clear()
        yield trial


def release(trial):
    """Release a new worker, and return its program once that is live."""
    trial.project.set_variable("worker", "VERSION", NEW)
    began = trial.world.now
    trial.deploy().require_success()
    assert trial.world.now - began < _LIVE_S
    [worker] = trial.programs.running("worker")
    return worker


def is_awaited(trial):
    """Return whether stopping the database would interrupt the worker's start."""
    trial.project.set_variable("db", "VERSION", NEW)
    trial.project.write()
    return _START in trial.command("app", "plan", "shop").output


def test_a_drain_waits_for_a_statement_that_begins_after_the_release_is_live(trial):
    def boot_slowly(program):
        program.ready_at = program.began + 90

    trial.programs.observers.append(boot_slowly)
    worker = release(trial)
    trial.programs.observers.remove(boot_slowly)
    trial.world.run(15)
    worker.activity = "migrates"
    trial.world.run(6)
    report = trial.command("machine", "drain", HOME)
    assert report.status == 0 and _START in report.output, report.output
    assert worker.ready_at < worker.ended < worker.ready_at + _QUIET_S and not trial.programs.damage


def test_a_backfill_outlasts_a_new_host_process_but_not_the_deadline_of_a_drain(trial, database):
    database.changing = ("rows",)
    worker = release(trial)
    trial.cluster.machines[HOME].crash(power=False)
    trial.cluster.machines[HOME].start()
    trial.world.run(_QUIET_S)
    began = trial.world.now
    report = trial.command("machine", "drain", HOME, "--deadline", "30s")
    assert f"interrupts {_START}" in report.output and began + 29 < worker.ended < began + 45, report.output


def test_only_moves_wait_for_rows_without_a_new_schema_and_only_for_three_deadlines(trial, database):
    database.changing = ("rows",)
    worker = release(trial)
    trial.world.run(_QUIET_S)
    assert is_awaited(trial)
    assert "at work" not in trial.command("app", "status", "shop").output
    report = trial.command("machine", "drain", HOME)
    assert report.status == 0 and _START in report.output, report.output
    assert 0 <= worker.ended - worker.began - 3 * _DEADLINE_S < _QUIET_S


def test_a_database_on_another_machine_is_asked_only_until_the_migration_has_ended(trial, database):
    trial.project.services["worker"]["deploy"]["placement"]["constraints"] = [f"node.hostname == {trial.cluster.spare}"]
    database.changing = ("schema",)
    assert release(trial).machine != HOME
    trial.world.run(_QUIET_S)
    assert is_awaited(trial) and set(database.probes) == {HOME}
    database.changing = ()
    trial.world.run(_QUIET_S)
    database.probes.clear()
    database.changing = ("rows",)  # These are its jobs.
    trial.world.run(_QUIET_S)
    assert not is_awaited(trial) and not database.probes


def test_neither_polling_nor_the_jobs_of_a_restarted_worker_hold_anything_up(trial, database):
    release(trial)
    assert database.probes and not is_awaited(trial)
    database.changing = ("rows",)
    trial.command("unit", "restart", "shop-worker").require_success()
    database.probes.clear()
    trial.world.run(_QUIET_S)
    assert not is_awaited(trial) and not database.probes
