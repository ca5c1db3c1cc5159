"""What the next supervisor of a unit does with what it finds."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from argosy_core.rules.recovery import End, Found, Notes, recover
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Exit, Kill, Run, Sub
from argosy_core.rules.unitfile import parser

#: As version 0.1.0 left it with a shim.
FORMER: dict[str, Any] = {
    "hash": "h",
    "fence": 7,
    "asked": 2,
    "ports": {"http": 20001},
    "invocation": "i",
    "restarts": 3,
    "began": 0,
    "token_hash": "t",
    "runs": [[1.5, 2, "exit-code", "exit status 1"]],
    "credentials": "/run/x",
    "stopping": {"wanted": True, "result": "exit-code", "exit": [1, 0], "cleaned": True},
    "exit": None,
}


def service(keys: str = "") -> Service:
    spec, _ = parser.load("u.service", f"[Service]\nExecStart=/bin/a\nExecStopPost=/bin/b\n{keys}")
    return Service(spec)


def found(**changes: Any) -> Found:
    return Found(**{"main": 0, "steps": (), "empty": True, "ends": {}, "said": {}, **changes})


def test_notes_of_the_previous_release_are_read_and_written() -> None:
    notes = Notes.load(FORMER)
    assert (notes.start, notes.restarts, notes.runs[0].result) == (("h", 7, 2), 3, "exit-code")
    assert notes.stopping is not None and notes.stopping.cleaned
    kept = notes.dump()
    assert {key: FORMER[key] for key in kept} == kept


def test_notes_that_are_invalid_count_as_empty() -> None:
    assert Notes.load({"fence": "x"}) == Notes.load({}) == Notes()


@pytest.mark.parametrize(
    ("keys", "notes", "seen", "sub"),
    [
        ("", {}, {"main": 5, "empty": False}, Sub.RUNNING),
        ("Type=notify", {}, {"main": 5, "empty": False}, Sub.START),
        ("Type=notify", {}, {"main": 5, "empty": False, "said": {"READY": "1"}}, Sub.RUNNING),
        ("Type=forking", {"unknown_main": True}, {"empty": False}, Sub.RUNNING),
        ("RemainAfterExit=yes", {"exited": True}, {}, Sub.EXITED),
        ("", {"finished": "success"}, {}, Sub.DEAD),
        ("", {"finished": "timeout"}, {}, Sub.FAILED),
        ("", {"stopping": {"wanted": False, "result": "success"}}, {}, Sub.DEAD),
        ("", {"stopping": {"wanted": False, "result": "success"}}, {"main": 5, "empty": False}, Sub.STOP_SIGTERM),
        ("", {"stopping": {"wanted": True, "result": "success"}}, {}, Sub.STOP_POST),
        ("", {"stopping": {"wanted": True, "result": "timeout", "cleaned": True}}, {}, Sub.FAILED),
        ("Restart=always", {"stopping": {"wanted": True, "result": "timeout", "cleaned": True}}, {}, Sub.AUTO_RESTART),
        ("ExecStartPre=/bin/c", {}, {"steps": ("start-pre.0",), "empty": False}, Sub.START_PRE),
        ("", {}, {"ends": {"main": End(Exit(1), False)}}, Sub.STOP_SIGTERM),
        ("ExitType=cgroup", {}, {"ends": {"main": End(Exit(0), False)}, "empty": False}, Sub.RUNNING),
        ("ExitType=cgroup", {}, {"ends": {"main": End(Exit(0), False)}}, Sub.STOP_SIGTERM),
        ("", {}, {"ends": {"main": End(Exit(0, 9), True)}}, Sub.DEAD),
    ],
)
def test_a_service_resumes_its_sub_state(keys: str, notes: dict[str, Any], seen: dict[str, Any], sub: Sub) -> None:
    found_again = service(keys)
    recover(found_again, Notes.load({"invocation": "i", **notes}), found(**seen))
    assert found_again.sub is sub


def test_a_command_that_ended_meanwhile_is_followed_by_the_next() -> None:
    started = service("ExecStartPre=/bin/c")
    ends = {"start-pre.0": End(Exit(0), False)}
    actions = recover(started, Notes(invocation="i"), found(ends=ends))
    assert [action.step for action in actions if isinstance(action, Run)] == ["start.0"]


@pytest.mark.parametrize("left", ["nothing", "a process", "stop-post.0"])
@pytest.mark.parametrize(("keys", "step"), [("", "main"), ("Type=oneshot", "start.0")])
def test_a_run_that_was_ending_keeps_its_exit_status_and_repeats_no_command(keys, step, left) -> None:
    ending = service(keys)
    notes = Notes.load({"invocation": "i", "stopping": {"wanted": True, "result": "success"}})
    steps = (left,) if left == "stop-post.0" else ()
    actions = recover(ending, notes, found(ends={step: End(Exit(0), False)}, steps=steps, empty=left == "nothing"))
    if left == "a process":
        actions += ending.group_empty()
    actions += ending.ended("stop-post.0", False, Exit(0))
    assert (ending.sub, ending.last_exit) == (Sub.DEAD, Exit(0))
    assert [action.step for action in actions if isinstance(action, Run)] == ([] if steps else ["stop-post.0"])
    assert any(isinstance(action, Kill) for action in actions) == (left == "a process")


def test_unexpected_processes_are_killed() -> None:
    assert recover(service(), Notes(invocation="i"), found(empty=False)) == [Kill(9, True)]


def test_a_run_that_ended_is_remembered_once() -> None:
    ended = service()
    ended.start(0.0)
    ended.ended("start.0", True, Exit(3))
    notes = Notes(invocation="i", began=1.0).followed(ended, 2.0)
    assert notes.stopping is not None and not notes.runs
    ended.group_empty()
    ended.ended("stop-post.0", False, Exit(0))
    notes = notes.followed(ended, 2.5)
    assert [(run.began, run.ended, run.exit) for run in notes.runs] == [(1.0, 2.5, "exit status 3")]
    assert notes.finished == "exit-code" and notes.followed(ended, 2.5) == notes


@pytest.mark.parametrize(
    ("kept", "sub", "since"),
    [
        ({"began": 5.0}, Sub.RUNNING, 5.0),
        ({"began": 5.0}, Sub.EXITED, 5.0),
        ({"began": 5.0}, Sub.STOP_SIGTERM, 0.0),
        ({}, Sub.AUTO_RESTART, 2.0),
        ({"finished": "exit-code", "ended_at": 2.5}, Sub.FAILED, 2.5),
    ],
)
def test_the_time_of_a_state_is_found_in_notes_of_an_earlier_version(
    kept: dict[str, Any], sub: Sub, since: float
) -> None:
    assert Notes.load(FORMER | kept).entered(sub) == since


def test_a_restart_on_request_is_continued_and_is_not_a_completion() -> None:
    old = Service(parser.load("u.service", "[Service]\nExecStart=/bin/a")[0])
    old.start(0.0)
    old.restart()
    new = Service(old.spec)
    recover(new, Notes.load(Notes(invocation="i").followed(old, 1.0).dump()), found())
    assert new.sub is Sub.AUTO_RESTART


def test_the_last_five_runs_are_kept() -> None:
    notes, ended = Notes.load(FORMER), service()
    for began in range(10, 17):
        notes = replace(notes, began=began).followed(ended, began + 0.5)
    assert [run.began for run in notes.runs] == [12, 13, 14, 15, 16]
