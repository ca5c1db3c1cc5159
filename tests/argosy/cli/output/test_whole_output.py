"""A merged log marks where lines may be missing, and no byte of a value is lost or hidden."""

from __future__ import annotations

from typing import Any

import pytest
from click.testing import CliRunner, Result

from argosy.cli.commands.kv import kv_get, kv_watch
from argosy.cli.commands.logs import unit_logs
from argosy.cli.session import ClientSession


def run(monkeypatch: pytest.MonkeyPatch, command: Any, words: str, answer: object) -> Result:
    monkeypatch.setattr(ClientSession, "ask", lambda *_, **__: answer)
    return CliRunner().invoke(command, words.split(), obj=ClientSession(), catch_exceptions=False)


def logs(**times: list[int]) -> dict[str, Any]:
    rows = {unit: [[time, f"\x1b[31mline\x1b[0m{time}", ""] for time in times[unit]] for unit in times}
    return {"streams": [{"unit": unit, "machine": "m", "source": unit, "lines": rows[unit]} for unit in rows]}


def test_the_place_where_a_busy_log_begins_is_marked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.cli.output.show.is_for_person", lambda: True)
    said = run(monkeypatch, unit_logs, "--app shop -n 2", logs(quiet=[1, 6], busy=[5, 7])).output.splitlines()
    assert "only the last 2 lines of busy are shown" in said.pop(1)
    assert [line.split()[-1] for line in said] == ["line1", "line5", "line6", "line7"]


@pytest.mark.parametrize("answer", [logs(busy=[5, 7]), logs(quiet=[6], busy=[5, 7]), logs(quiet=[1], calm=[5])])
def test_a_whole_stretch_has_no_mark(monkeypatch: pytest.MonkeyPatch, answer: dict[str, Any]) -> None:
    assert run(monkeypatch, unit_logs, "--app shop -n 2", answer).stderr == ""


def test_a_line_is_shown_with_its_service_and_without_a_terminal_s_ending(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.cli.output.show.is_for_person", lambda: True)
    answer = logs(old=[1], new=[2])
    answer["streams"][1] |= {"service": "db_old@1", "lines": [[2, "ready\r", ""]]}
    said = run(monkeypatch, unit_logs, "--app shop", answer).stdout_bytes.split(b"\n")[:-1]
    assert [line.split(b" ")[-2:] for line in said] == [[b"old", b"line1"], [b"db_old@1", b"ready"]]


def test_a_program_gets_the_bytes_of_a_value(monkeypatch: pytest.MonkeyPatch) -> None:
    assert run(monkeypatch, kv_get, "k", {"key": "k", "value": b"\xff\0"}).stdout_bytes == b"\xff\0\n"


def test_a_person_sees_every_byte_of_a_value(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.cli.commands.kv.is_for_person", lambda: True)
    item = {"type": "put", "key": "k\0", "escaped_key": r"k\x00", "value": b"\xff \n\xe2\x80\x8b\n"}
    shown = "\\xff\\x20\n\\xe2\\x80\\x8b\\x0a\n"
    assert run(monkeypatch, kv_get, "k", item).stdout == shown
    assert run(monkeypatch, kv_watch, "k --count 1", {"revision": 1, "events": [item]}).stdout == f"PUT k\\x00 {shown}"
