"""What the states that a machine reports say about restarts."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from argosy_core.rules.events.units import of_state
from argosy_core.rules.records import Run, StateRecord

UP = StateRecord("u.service", "loaded", "active", "running", "success", "none", 0, "h", 0, 1, 7, {}, 100.0)


def restarts(now: StateRecord, before: StateRecord | None, time: float = 201.0) -> list[tuple[str, str]]:
    return [
        (note.cause, note.reason) for note in of_state("m/u.service", now, before, time) if note.kind == "restarted"
    ]


def after(result: str = "exit-code", how: str = "exit status 1", **fields: Any) -> StateRecord:
    return replace(UP, **{"since": 200.0, "restarts": 1, "runs": (Run(100.0, 200.0, result, how),), **fields})


@pytest.mark.parametrize(
    ("result", "how", "reason"),
    [
        ("exit-code", "exit status 3", "exit status 3"),
        ("success", "exit status 0", "exit status 0"),
        ("oom-kill", "SIGKILL", "killed for memory"),
        ("core-dump", "SIGSEGV", "killed by SIGSEGV (core dumped)"),
        ("watchdog", "SIGABRT", "its watchdog expired"),
        ("exit-code", "", "one of its commands failed"),
    ],
)
def test_a_restart_has_one_event_whether_its_pause_is_reported_or_not(result: str, how: str, reason: str) -> None:
    pause = after(result, how, active="activating", sub="auto-restart", restarts=0)
    again = after(result, how, since=200.1)
    assert restarts(again, UP) == restarts(pause, UP) + restarts(again, pause) == [(result, reason)]


def test_a_start_on_request_and_a_new_lease_are_no_restarts() -> None:
    assert restarts(after("success", "SIGTERM", restarts=0, run=1), UP) == []
    assert restarts(after(), None, 500.0) == []
    assert restarts(after(), replace(UP, active="activating", sub="start-pre", since=499.0), 500.0) == []


def test_a_late_report_has_the_time_of_the_end() -> None:
    assert restarts(after(), UP, 900.0) == [("exit-code", "exit status 1 at 1970-01-01 00:03:20 UTC")]


def test_restarts_beyond_the_listed_runs_are_counted() -> None:
    runs = tuple(Run(time, time + 1, "exit-code", "exit status 1") for time in (195.0, 197.0, 199.0))
    counted, *listed = of_state("m/u.service", after(restarts=10, runs=runs), UP, 201.0)
    assert (counted.kind, counted.level, counted.text) == ("restarted", "trouble", "has restarted 7 times")
    assert [note.text for note in listed] == ["restarts"] * 3


@pytest.mark.parametrize("before", [None, replace(UP, active="activating", sub="start-pre", pid=0, since=499.0)])
def test_the_first_state_under_a_new_lease_sums_up_the_restarts(before: StateRecord | None) -> None:
    (note,) = of_state("m/u.service", after("oom-kill", restarts=4), before, 500.0)
    assert note.reason == "restarts so far: 4, the last at 1970-01-01 00:03:20 UTC: killed for memory"
