"""Reading a log page by page while its machine fails, or its unit keeps printing."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from argosy.cli.session import ClientSession
from argosy.cli.units import log_reader
from argosy.cli.units.log_reader import START, LogReader


def read_all(monkeypatch: pytest.MonkeyPatch, fails: Callable[[int], bool]) -> list[str]:
    """Read an endless log that starts with five lines, one line a page; ``fails``: by number of the request."""
    asked = 0

    def ask(_: ClientSession, verb: str, timeout: float | None, **arguments: Any) -> dict[str, Any]:
        nonlocal asked
        asked += 1
        after = arguments.get("after", {}).get("u@m", "4")
        number = 1 if after == START else int(after) + 1
        page = {"position": str(number), "lines": [[number, str(number), ""]]}
        if fails(asked):
            page = {"position": after, "lines": [], "error": "no link"}
        return {"streams": [{"unit": "u", "machine": "m", "source": "u@m", **page}], "time": 5.0}

    monkeypatch.setattr(ClientSession, "ask", ask)
    monkeypatch.setattr(log_reader, "AGAIN_S", 0)
    return [line.text for line in LogReader(ClientSession(), ["u"], "").everything(0.0)]


def test_reading_goes_on_after_a_restart_of_the_host_and_ends_although_the_log_grows(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert read_all(monkeypatch, lambda asked: 4 <= asked <= 8) == list("123456")
    assert capsys.readouterr().err == ""


def test_a_machine_that_is_lost_halfway_is_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert read_all(monkeypatch, lambda asked: asked >= 4) == list("12")
    assert capsys.readouterr().err == "argosy: u on m: the rest of the log is missing: no link\n"
