"""A migration is work on data. An idle pool and output are only signs of life, and a retry loop's attempts are less."""

from __future__ import annotations

import pytest

from argosy_core.rules.container.work import LOOK_S, Stage, Verdict, Work, judge
from argosy_core.rules.records.units import DataChanges, Insight
from argosy_core.rules.workloads import Activity, Exchange

IDLE = Activity({1: 0.0})


def connected(sent, received, has_spoken_last=False, name="db", accepting=()):
    connections = frozenset({name})
    awaiting = connections if has_spoken_last else frozenset()
    return Activity({}, connections, accepting, awaiting, exchanges={name: Exchange(sent, received)})


def querying(sent, received, has_spoken_last=False):
    """Return the activity of a client whose peer is known to be a database."""
    known = {"databases": frozenset({"db"}), "client_ports": {"db": 40_000}}
    return connected(sent, received, has_spoken_last)._replace(**known)


def writing(files):
    return Activity({}, writes=files)


#: What each kind of start shows at its nth look: its activity, and whether it has printed something.
WORK = {
    "one long statement": lambda n: (connected(4, 3, True), False),
    "a statement that a keepalive probe hides": lambda n: (connected(4, 3, n == 1), False),
    "a statement beside a port for metrics": lambda n: (connected(4, 3, True, accepting=(9100,)), False),
    "statements of some seconds each": lambda n: (connected(4 + n // 2, 3 + n // 2, True), False),
    "a bulk import": lambda n: (querying(50 * n, 3, True), False),
    "a progress report every five seconds": lambda n: (querying(4, 4 + 2 * n // 5), False),
    "many quick statements": lambda n: (connected(20 * n, 20 * n), False),
    "many writes to one file": lambda n: (writing({"/data/site.db": 30}), False),
    "a further file at each look": lambda n: (writing({f"/data/catalog/{n}.webp": 1}), False),
}
LIFE = {
    "a log file": lambda n: (writing({f"/data/{n}.log": 30, "/data/alive": 2}), False),
    "folders of logs": lambda n: (writing({f"/var/log/{n}": 30, f"/data/logs/a/{n}": 30}), False),
    "an idle pool": lambda n: (connected(3, 3), False),
    "a heartbeat each second": lambda n: (connected(2 * n, 2 * n), False),
    "a burst now and then": lambda n: (connected(100 * (n // 5), 100 * (n // 5)), False),
    "a log server that never answers": lambda n: (connected(50 * n, 0, True), False),
    "a log server behind TLS": lambda n: (connected(3 + (n + 2) // 4, 2, True), False),
    "a computation": lambda n: (Activity({1: n * LOOK_S / 2}), False),
    "a retry loop that prints": lambda n: (connected(2, 1, True, f"attempt {n}"), True),
}
NOTHING = {
    "heartbeat files": lambda n: (writing({"/data/alive": 4, f"/data/worker-{n % 2}": 1}), False),
    "a new file now and then": lambda n: (writing({f"/data/dump-{n // 3}": 1}), False),
    "a silent retry loop": lambda n: (connected(2, 1, True, f"attempt {n}"), False),
    "a loop that starts an interpreter": lambda n: (Activity({1: 0.0, 100 + n: LOOK_S}), False),
    "an idle runtime": lambda n: (Activity({1: n * LOOK_S * 0.03}), False),
}


POLLS = {
    "quickly": lambda n: (querying(20 * n, 20 * n), False),
    "each second": lambda n: (querying(2 * n, 2 * n), False),
    "with a client for each step": lambda n: (IDLE._replace(closed=frozenset({f"step {n}"})), False),
}
QUIET = DataChanges()
ROWS = DataChanges(rows=True)
SCHEMA = DataChanges(schema=True, rows=True)


def looks(show, busy_ports=None):
    work = Work(0.0)
    return [work.note(*show(number), number * LOOK_S, busy_ports) for number in range(1, 31)]


def verdicts(show, stage, changes=None, has_new_schema=True):
    """Return what the looks mean once a start has been watched for some time."""
    insight = Insight(changes=changes, has_new_schema=has_new_schema and changes is not None)
    return {judge(look, stage, insight) for look in looks(show, changes.busy_ports if changes else None)[10:]}


@pytest.mark.parametrize("kind", WORK | LIFE | NOTHING)
def test_only_work_on_data_counts_as_work(kind) -> None:
    show = (WORK | LIFE | NOTHING)[kind]
    assert verdicts(show, Stage.CLOSED) == {Verdict.MIGRATION if kind in WORK else Verdict.NO_WORK}
    assert {look.is_busy or look.stirs for look in looks(show)[3:]} == {kind not in NOTHING}


def _attempt(number):
    """Each client awaits a statement of some seconds, and ends."""
    return connected(4, 3, True, f"attempt {number // 3}"), False


def test_a_migration_that_keeps_being_retried_is_no_migration() -> None:
    """So it gets three deadlines at most, as every look-alike does."""
    assert verdicts(_attempt, Stage.CLOSED, QUIET) == {Verdict.NO_WORK, Verdict.LOOK_ALIKE}


@pytest.mark.parametrize("changes", [ROWS, SCHEMA, None])
def test_a_client_for_each_step_migrates_unless_the_database_says_that_nothing_changes(changes) -> None:
    assert Verdict.MIGRATION in verdicts(_attempt, Stage.CLOSED, changes)


def test_one_transaction_migrates_although_its_changes_do_not_show_yet() -> None:
    assert verdicts(WORK["many quick statements"], Stage.CLOSED, QUIET) == {Verdict.MIGRATION}


def test_only_one_and_the_same_statement_grows_old() -> None:
    assert looks(WORK["one long statement"])[-1].statement_s == 29 * LOOK_S
    assert max(look.statement_s for look in looks(WORK["statements of some seconds each"])) == LOOK_S


@pytest.mark.parametrize("stage", Stage)
@pytest.mark.parametrize("kind", ["one long statement", "a progress report every five seconds"])
def test_a_long_statement_is_a_migration_however_far_a_start_has_come(kind, stage) -> None:
    assert verdicts(WORK[kind], stage) == {Verdict.MIGRATION}


@pytest.mark.parametrize("stage", [Stage.UNREADY, Stage.READY])
@pytest.mark.parametrize("pace", POLLS)
def test_the_database_tells_polling_from_a_migration(pace, stage) -> None:
    assert verdicts(POLLS[pace], stage, QUIET) == {Verdict.NO_WORK}
    assert verdicts(POLLS[pace], stage, ROWS) == {Verdict.LOOK_ALIKE}
    assert verdicts(POLLS[pace], stage, SCHEMA) == {Verdict.MIGRATION}


@pytest.mark.parametrize("show", [*POLLS.values(), WORK["many writes to one file"]])
def test_without_a_new_schema_a_ready_run_does_its_jobs(show) -> None:
    assert verdicts(show, Stage.READY, ROWS, has_new_schema=False) == {Verdict.JOBS}


@pytest.mark.parametrize("stage", [Stage.CLOSED, Stage.UNREADY])
def test_without_a_new_schema_only_a_lasting_connection_backfills(stage) -> None:
    refused_login = POLLS["with a client for each step"]
    assert verdicts(refused_login, stage, ROWS, has_new_schema=False) == {Verdict.NO_WORK}
    assert verdicts(POLLS["each second"], stage, ROWS, has_new_schema=False) == {Verdict.LOOK_ALIKE}


@pytest.mark.parametrize("stage", Stage)
def test_the_changes_of_others_are_not_the_work_of_an_idle_pool(stage) -> None:
    assert verdicts(lambda n: (querying(3, 3), False), stage, SCHEMA) == {Verdict.NO_WORK}


def test_without_the_database_a_ready_worker_needs_a_lively_exchange() -> None:
    assert verdicts(POLLS["each second"], Stage.CLOSED) == {Verdict.LOOK_ALIKE}
    assert verdicts(POLLS["each second"], Stage.READY) == {Verdict.NO_WORK}
    assert verdicts(POLLS["quickly"], Stage.READY) == {Verdict.LOOK_ALIKE}
    assert verdicts(POLLS["quickly"], Stage.STARTED) == {Verdict.NO_WORK}
    assert verdicts(POLLS["with a client for each step"], Stage.CLOSED) == {Verdict.NO_WORK}


def test_notifications_are_no_statement_if_the_database_runs_none() -> None:
    assert verdicts(lambda n: (querying(4, 4 + n), False), Stage.READY, QUIET) == {Verdict.NO_WORK}


def test_a_statement_that_is_silent_after_a_notice_is_known_by_its_port() -> None:
    def after_notice(number):
        return querying(4, 4), False

    assert verdicts(after_notice, Stage.READY, DataChanges(busy_ports=(40_000,))) == {Verdict.MIGRATION}
    assert verdicts(after_notice, Stage.READY, DataChanges(busy_ports=(40_002,))) == {Verdict.NO_WORK}


def test_the_wait_ends_with_the_reports() -> None:
    assert looks(lambda n: (querying(4, 4 + min(n, 10)), False))[-1].statement_s == 0
