"""Releases of programs that take locks, give up on one, or keep a transaction open. Each varies a generated project."""

from __future__ import annotations

import pytest

from ..operations.project import NEW
from .judge import judge_release
from .programs import WEB, WORKER, Programs
from .projects import Project
from .trial import SHORT_DEADLINE_S

#: The seconds of a migration's ``lock_timeout``, and those after which it tries again.
_LOCK_TIMEOUT_S = 5
_RETRY_S = 3


@pytest.fixture
def require_good_end(tmp_path):
    def require(name):
        verdict = judge_release(Project.parse(name), tmp_path, SHORT_DEADLINE_S)
        assert not verdict.violations, "\n".join([*verdict.violations, verdict.timeline])

    return require


def _await_advisory_lock(database, connection, is_free):
    connection.send()
    database.advisory_queue.append(connection)
    while not is_free():
        yield
    database.advisory_queue.remove(connection)
    connection.receive_answer()


@pytest.mark.parametrize("afterwards", ["works", "exits", "hangs"])
def test_a_worker_that_stands_by_for_a_lock_delays_no_rollback(afterwards, monkeypatch, require_good_end):
    def stand_by(programs, connection):
        yield from _await_advisory_lock(programs.database, connection, is_free=lambda: False)

    monkeypatch.setattr(Programs, "_take_jobs", stand_by)
    require_good_end(f"nobody-none-none-portless-unlocked-carryon-polls-{afterwards}-tolerant-stopfirst-pages")


@pytest.mark.parametrize(("migrator", "port", "loser"), [(WEB, "closed", WORKER), (WORKER, "portless", WEB)])
def test_the_loser_of_a_race_for_the_migration_stops_no_site(migrator, port, loser, monkeypatch, require_good_end):
    start = Programs._start_new_version

    def take_turns(programs, program, connection):
        if program.service.name == loser:
            yield from _await_advisory_lock(programs.database, connection, lambda: programs.database.is_migrated)
        else:
            yield from start(programs, program, connection)

    monkeypatch.setattr(Programs, "_start_new_version", take_turns)
    require_good_end(f"{migrator}-index-long-{port}-unlocked-carryon-polls-works-tolerant-startfirst-pages")


@pytest.mark.parametrize(("migrator", "port"), [("job", "portless"), (WEB, "closed")])
def test_a_migration_that_keeps_giving_up_on_an_old_lock_gets_it(migrator, port, monkeypatch, require_good_end):
    migrate = Programs._migrate

    def retry(programs, program, connection):
        database = programs.database
        while program.version == NEW and database.readers:
            database.alter_table(connection)
            yield from [None] * _LOCK_TIMEOUT_S
            if connection.is_pending:
                database.queued.remove(connection)
                connection.receive_answer()
                program.print("canceling statement due to lock timeout")
                yield from [None] * _RETRY_S
        yield from migrate(programs, program, connection)

    monkeypatch.setattr(Programs, "_migrate", retry)
    require_good_end(f"{migrator}-statement-brief-{port}-workerlock-depend-polls-works-tolerant-startfirst-pages")


def test_a_workers_backfill_in_one_transaction_is_awaited_without_a_new_schema(monkeypatch, require_good_end):
    migrate = Programs._migrate

    def backfill(programs, program, connection):
        programs.database.is_altered = True  # So the migration has only its rows left.
        programs.database.writers.add(connection)
        yield from migrate(programs, program, connection)
        programs.database.writers.discard(connection)

    monkeypatch.setattr(Programs, "_migrate", backfill)
    require_good_end("worker-paced-long-portless-unlocked-exit-polls-works-tolerant-stopfirst-pages")
