"""What the answers of a database mean. ``tests/real/containers/test_database_probe.py`` runs the queries."""

from __future__ import annotations

import pytest

from argosy_core.rules.container.database_probe import History, read_marks
from argosy_core.rules.records.units import DataChanges


def marks(schema, rows):
    return read_marks(f"schema {schema}\nrows {rows}")


def reports(*answers):
    history = History()
    return [history.note(marks(*answer), now) for now, answer in enumerate(answers, start=1)]


def test_an_unknown_schema_may_just_have_changed() -> None:
    assert History().begin_series() is None
    assert [report.schema_changed_at for report in reports((1, 1), (1, 2), (2, 2), (2, 3))] == [1, 1, 3, 3]


def test_a_change_between_two_series_is_dated_but_is_not_under_way() -> None:
    history = History()
    history.note(marks(1, 1), 10)
    assert history.begin_series() == DataChanges(schema_changed_at=10)
    assert history.note(marks(2, 2), 500) == DataChanges(schema_changed_at=500)


def test_one_written_row_may_be_a_heartbeat() -> None:
    assert not any(report.rows for report in reports((1, 1), (1, 2), (1, 2), (1, 2)))
    assert reports((1, 1), (1, 2), (1, 2), (1, 3))[-1].rows


def test_a_changed_schema_is_reported_twice() -> None:
    assert [report.schema for report in reports((1, 1), (2, 1), (2, 1), (2, 1))] == [False, True, True, False]


def test_an_output_without_an_answer_is_no_fact() -> None:
    assert read_marks("psql: error: the database system is starting up\n") is None


def test_warnings_are_skipped_and_a_local_client_has_no_port() -> None:
    marks = read_marks("mysql: Deprecated program name.\n\nschema\t7\nbusy\t40000\nbusy\tlocalhost\nbusy -1\n")
    assert (marks.schema, marks.rows, marks.busy_ports) == ({"schema": "7"}, {}, (0, 40_000))


@pytest.mark.parametrize(
    ("counters", "has_no_logins"),
    [
        (lambda probes: f"logins {2 * probes}\ndatabase shop", True),
        (lambda probes: f"logins {3 * probes}\ndatabase shop", False),
        (lambda probes: f"Connections\t{3 * probes}\nAborted_connects\t{2 * probes}", True),
        (lambda probes: f"Connections\t{3 * probes}\nAborted_connects\t0", False),
        (lambda probes: "logins", False),
    ],
    ids=["only its own", "clients", "refused", "accepted", "not counted"],
)
def test_logins_are_those_of_other_clients_that_were_accepted(counters, has_no_logins) -> None:
    history = History()
    changes = [history.note(read_marks(f"schema 1\nrows {count}\n{counters(count)}"), count) for count in range(5)]
    assert changes[-1].has_no_logins is has_no_logins
