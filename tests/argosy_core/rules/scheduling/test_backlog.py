"""The scheduler's queue of units."""

from __future__ import annotations

from unittest.mock import Mock

from argosy_core.rules.scheduling.backlog import IDLE_MAX, Backlog


def test_important_units_come_first_and_each_is_ranked_once() -> None:
    backlog, priority = Backlog(), Mock(side_effect=len)
    backlog.add(["b", "a", "cc", "b", "d"])
    assert backlog.take(2, priority) == ["cc", "b"]
    backlog.add(["eee"])
    assert "a" in backlog and "eee" in backlog and "b" not in backlog
    assert [backlog.take(2, priority) for _ in range(3)] == [["eee", "a"], ["d"], []]
    assert not backlog and priority.call_count == 5


def test_idle_units_wait_for_all_others() -> None:
    backlog = Backlog()
    backlog.set_idle(["bbb", "aaa"])
    backlog.add(["c"])
    assert backlog.take(2, len) == ["c", "bbb"] and backlog
    assert backlog.take(2, len) == ["aaa"] and not backlog


def test_few_idle_units_are_taken_at_a_time() -> None:
    backlog = Backlog()
    backlog.set_idle(map(str, range(IDLE_MAX + 1)))
    assert [len(backlog.take(5 * IDLE_MAX, len)) for _ in range(2)] == [IDLE_MAX, 1] and not backlog
