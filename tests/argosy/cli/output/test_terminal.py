"""Text from outside never controls the operator's terminal, whichever command prints it."""

from __future__ import annotations

import json
import logging
import os
import pty
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from argosy.cli.output.host_log import LogFormatter
from argosy.cli.output.terminal import visible, visible_line

#: A window's title, a cleared screen, a hidden line, the one-byte form of ESC [, and reversed text.
HOSTILE = "a[bold]b\x1b]0;title\x07\x1b[2J\rc\x9b8m\u202ed\\"
SHOWN = "a[bold]b\\x1b]0;title\\x07\\x1b[2J\\x0dc\\x9b8m\\u202ed\\"
SHOWN_AS_BYTES = "a[bold]b\\x1b]0;title\\x07\\x1b[2J\\x0dc\\xc2\\x9b8m\\xe2\\x80\\xaed\\"
UNIT = {
    "unit": HOSTILE,
    "machine": HOSTILE,
    "desired": "launched",
    "active": "active",
    "sub": "running",
    "health": "none",
    "restarts": 0,
    "pid_or_container": 1,
    "since_s": 1,
}
MACHINE = {
    "name": HOSTILE,
    "id": "1",
    "address": HOSTILE,
    "state": "ready",
    "metadata": {HOSTILE: HOSTILE},
    "units": 1,
    "problems": [HOSTILE],
}
MEMBER = {**MACHINE, "role": "voter", "seen": True, "certificate_end": 0}
EVENT = {"revision": 1, "time": 0, "kind": "failed", "unit": HOSTILE, "machine": HOSTILE, "text": HOSTILE}
KEY = {"key": HOSTILE, "value": HOSTILE, "mod_revision": 1}
HISTORY = {"time": 0, "machine": HOSTILE, "event": HOSTILE, "detail": HOSTILE}
HOLDER = {"machine": HOSTILE, "reason": HOSTILE, "token": 1, "since_s": 1, "phase": "held", "overdue": False}
LOCK = {
    "group": HOSTILE,
    "available": 0,
    "max": 1,
    "stale": False,
    "holders": [HOLDER],
    "queue": [HOSTILE],
    "waiting": [HOLDER],
    "history": [{"at_ms": 0, "event": HOSTILE, "machine": HOSTILE, "detail": HOSTILE, "by": HOSTILE}],
}
PLAN = {"change": "update", "unit": HOSTILE, "machine": HOSTILE, "reason": HOSTILE, "diff": [f"+{HOSTILE}"]}
STREAM = {"unit": HOSTILE, "machine": HOSTILE, "lines": [[0, HOSTILE, ""]], "error": HOSTILE}
ROLLOUT = {"unit": HOSTILE, "phase": HOSTILE, "changed": 1, "targets": 2, "reason": HOSTILE, "ended": False}
#: What a cluster answers, by verb.
ANSWERS: dict[str, Any] = {
    "unit.list": [UNIT],
    "unit.files": [{"unit": HOSTILE, "hash": HOSTILE, "desired": "launched", "machines": [HOSTILE]}],
    "unit.cat": HOSTILE,
    "unit.why": {"unit": HOSTILE, "reason": HOSTILE, "machines": {HOSTILE: HOSTILE}},
    "unit.history": [HISTORY],
    "unit.status": {
        "rows": [UNIT],
        "why": {"reason": HOSTILE},
        "processes": [{"machine": HOSTILE, "pid": 1, "memory_bytes": 1, "cpu_s": 1.0, "depth": 1, "command": HOSTILE}],
        "history": [HISTORY],
        "log": [[0, HOSTILE, ""]],
    },
    "unit.logs": {"streams": [STREAM]},
    "unit.plan": {"warnings": [HOSTILE], "changes": 1, "rows": [PLAN], "token": HOSTILE},
    "unit.rollouts": [ROLLOUT],
    "machine.list": [MACHINE],
    "events": {"rows": [EVENT], "more": False, "revision": 1, "notices": []},
    "cluster.status": {
        "leader": HOSTILE,
        "revision": 1,
        "quorum_margin": 1,
        "term": 1,
        "commit_index": 1,
        "members": [MEMBER],
        "name": HOSTILE,
        "authority_end": 0,
        "problems": [{"machine": HOSTILE, "text": HOSTILE}],
    },
    "lock.status": [LOCK],
    "kv.get": {"value": HOSTILE},
    "kv.ls": {"items": [KEY]},
    "kv.watch": {"revision": 1, "events": [{"type": "put", "key": HOSTILE, "value": HOSTILE}]},
    "actor.list": [{"path": HOSTILE, "class": HOSTILE, "state": HOSTILE}],
}
COMMANDS = (
    "unit list",
    "unit files",
    "unit cat u",
    "unit why u",
    "unit history u",
    "unit status u",
    "unit logs u",
    "unit plan FILE",
    "machine list",
    "cluster status",
    "events",
    "top --once",
    "kv get /k",
    "kv ls",
    "kv watch /k --count 1",
    "lock status",
    "lock queue",
    "lock history",
    "actor list",
)
#: The command line, in front of a cluster that answers with ANSWERS; what none of them has is an error.
PROGRAM = """
import json, sys
from argosy.cli import main, session
from transport.errors import RemoteError
answers = json.loads(sys.argv.pop(1))
def ask(self, verb, timeout=None, **args):
    if verb not in answers:
        raise RemoteError("failed", answers["kv.get"]["value"])
    return answers[verb]
session.ClientSession.try_ask = ask
main.main()
"""


def run(words: list[str], terminal: bool, answers: dict[str, Any] = ANSWERS) -> str:
    """What a command prints, to a terminal or into a pipe."""
    command = [sys.executable, "-c", PROGRAM, json.dumps(answers), *words]
    variables = {**os.environ, "TERM": "xterm", "COLUMNS": "2000"}
    if not terminal:
        return subprocess.run(command, env=variables, capture_output=True, check=False).stdout.decode()
    ours, theirs = pty.openpty()
    with subprocess.Popen(command, env=variables, stdin=theirs, stdout=theirs, stderr=theirs):
        os.close(theirs)
        said = b"".join(_all_of(ours))
    os.close(ours)
    return said.decode()


def _all_of(terminal: int) -> Iterator[bytes]:
    while True:
        try:
            data = os.read(terminal, 65536)
        except OSError:  # nobody has it open any more (pty(7))
            return
        yield data


@pytest.fixture
def file(tmp_path: Path) -> str:
    """A unit file."""
    path = tmp_path / "u.service"
    path.write_text("[Service]\nExecStart=/bin/true\n")
    return str(path)


def test_a_traceback_is_readable() -> None:
    said = run(["unit", "list"], True, {})
    assert "Traceback" in said and "\\x1b" not in said


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_shows_control_characters(command: str, file: str) -> None:
    """Colours are the command's own; everything else is text."""
    said = run([file if word == "FILE" else word for word in command.split()], terminal=True)
    text = re.sub(r"\x1b\[[0-9;]*m", "", said).replace("\r\n", "\n")
    assert (SHOWN_AS_BYTES if command == "kv get /k" else SHOWN) in text and "Traceback" not in text
    assert re.findall(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202e]", text) == []


@pytest.mark.parametrize("command", ["unit restart u", "kv get"])
def test_an_error_shows_them_too(command: str) -> None:
    """Both the cluster's errors and those of the command line itself."""
    said = run(
        [*command.split(), HOSTILE],
        terminal=True,
        answers={"kv.get": {"value": HOSTILE}} if "unit" in command else {"kv.get": None},
    )
    assert SHOWN in said


def test_the_diff_of_a_release_has_its_own_colours_and_no_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NO_COLOR", raising=False)
    row = {"unit": "u", "change": "update", "machine": "m", "reason": "", "diff": [f"+{HOSTILE}"]}
    plan = {"app": "shop", "release": 2, "changes": 1, "warnings": [], "rows": [row]}
    said = run(["app", "rollback", "shop", "--no-block", "-v"], terminal=True, answers=ANSWERS | {"app.rollback": plan})
    assert f"\x1b[32m+{SHOWN}\x1b[0m" in said


def test_what_is_piped_stays_as_it_is() -> None:
    """The next program gets the bytes that a unit or an application wrote."""
    assert run(["kv", "get", "/k"], terminal=False) == HOSTILE + "\n"
    assert run(["unit", "cat", "u"], terminal=False) == HOSTILE
    assert run(["unit", "logs", "u"], terminal=False).endswith(f" {HOSTILE}\n")


def test_a_table_keeps_its_rows() -> None:
    """A value of several lines does not look like several rows, not even in a pipe."""
    answers = {"kv.ls": {"items": [{"key": "/a", "value": "1\n/b  2", "mod_revision": 1}]}, "raft.status": {}}
    assert run(["kv", "ls"], False, answers).splitlines()[1:] == ["/a   1\\x0a/b  2  1"]


def test_text_keeps_its_lines_and_tabs() -> None:
    """Newlines and tabs are not escaped in text of several lines."""
    assert visible("a\tb\nc\x1bd\x7f é") == "a\tb\nc\\x1bd\\x7f é"
    assert visible_line("a\tb\nc") == "a\\x09b\\x0ac"


def test_a_log_message_is_one_line() -> None:
    """Nobody can add lines to a host's log; a traceback has lines of its own."""
    formatter = LogFormatter("%(levelname)s %(message)s")
    record = logging.LogRecord("argosy", logging.INFO, "", 1, "unit %s", ("a\nINFO forged\x1b[2J",), None)
    assert formatter.format(record) == "INFO unit a\\x0aINFO forged\\x1b[2J"
    try:
        raise ValueError("\x1b[2J")
    except ValueError:
        record = logging.LogRecord("argosy", logging.ERROR, "", 1, "it failed", (), sys.exc_info())
    said = formatter.format(record)
    assert said.startswith("ERROR it failed\nTraceback")
    assert "\x1b" not in said
