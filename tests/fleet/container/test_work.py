"""A migration is work. A retry loop, repeated lines and an idle runtime are not."""

from __future__ import annotations

import pytest

from fleet.container._work import LOOK_S, Work
from fleet.workloads import Activity

IDLE = Activity({1: 0.0})
DB = frozenset({"db"})
TABLES = ["users", "orders", "talks", "rooms", "votes", "mails", "files", "pages"]


def letters(number):
    return "".join(TABLES[int(digit, 8)] for digit in f"{number:o}")


def attempt(number, look):
    connections = frozenset({f"of attempt {number}"})
    return Activity({number: look * LOOK_S / 3}, connections, awaiting=connections, commands={number: "migrate"})


#: What each kind of start shows at its nth look: its activity, and its new lines.
AT_WORK = {
    "one long statement": lambda n: (IDLE._replace(connections=frozenset({"db"})), []),
    "a statement beside a port for metrics": lambda n: (Activity({}, DB, (9100,), awaiting=DB), []),
    "a statement with a heartbeat": lambda n: (Activity({}, DB, awaiting=DB), [f"still running after {n} s"]),
    "a statement that looks idle": lambda n: (Activity({}, DB, idle_s={"db": 600 + n * LOOK_S}), []),
    "numbered files": lambda n: (IDLE, [f"Applying {n:04}_shop.sql"]),
    "files with only numbers": lambda n: (IDLE, [f"psql -f {n}.sql"]),
    "an attempt that lasts, after two that have failed": lambda n: (attempt(min(n // 3, 2), n), []),
    "a statement beside a loop of the shell": lambda n: (Activity({}, DB, commands={n // 3: "sleep"}), []),
    "a computation": lambda n: (Activity({1: n * LOOK_S / 2}), []),
    "lines that differ": lambda n: (IDLE, [f"Applying {letters(n)}"]),
}
NOT_AT_WORK = {
    "a retry loop": lambda n: (IDLE._replace(connections=frozenset({f"attempt {n}"})), [f"attempt {n} has failed"]),
    "a loop that starts an interpreter": lambda n: (Activity({1: 0.0, 100 + n: LOOK_S}), []),
    "a loop whose attempts boot a framework": lambda n: (attempt(n // 3, n), ["password authentication failed"]),
    "repeated lines": lambda n: (IDLE, [f"2027-01-03T10:00:{n:02}Z id=a{n:x}f3 waiting", "db is not ready"]),
    "a retry loop beside a pool": lambda n: (Activity({}, DB, idle_s={"db": n * LOOK_S}), ["waiting for the cache"]),
    "an idle runtime": lambda n: (Activity({1: n * LOOK_S * 0.03}), []),
    "a pool beside another port": lambda n: (Activity({1: 0.0}, frozenset({"db"}), (9000,)), []),
    "errors for its check": lambda n: (Activity({1: n * LOOK_S}, frozenset({"db"}), (80,)), [f"500 {letters(n)}"]),
}


def watch(work, look, first, last):
    """Return the verdict after some looks."""
    for number in range(first, last + 1):
        work.note(*look(number), [80], number * LOOK_S)
    return work.is_going_on(last * LOOK_S)


@pytest.mark.parametrize("kind", AT_WORK | NOT_AT_WORK)
def test_only_real_work_counts(kind) -> None:
    assert watch(Work(0.0), (AT_WORK | NOT_AT_WORK)[kind], 1, 30) == (kind in AT_WORK)


def test_a_program_has_time_to_boot_after_a_long_migration() -> None:
    work = Work(0.0)
    assert watch(work, AT_WORK["one long statement"], 1, 300)
    assert watch(work, lambda n: (IDLE, []), 301, 330)
    assert not watch(work, lambda n: (IDLE, []), 331, 400)
