"""A backup's connection to its host process."""

from __future__ import annotations

from pathlib import Path

import pytest

from actors.operator.command import Command
from actors.operator.verbs import unit as unit_verbs
from argosy.host.backup import LocalHost
from argosy_core.rules.volumes.writers import Writer
from transport.local import LocalClient

from ...waiting import wait_until


def test_a_dump_stays_open_while_the_repository_takes_no_data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The host ends a session that gets no requests."""
    pieces = [{"output": [("stdout", data)], "code": code, "error": ""} for data, code in ((b"a", None), (b"b", 0))]
    answers, signs = iter(["session", True, *pieces]), []

    def ask(_client: LocalClient, command: Command, _seconds: float) -> object:
        if command != unit_verbs.EXCHANGE_HERE("db.service", "session"):
            return next(answers)
        signs.append(command)
        return True

    monkeypatch.setattr(LocalClient, "ask", ask)
    monkeypatch.setattr("argosy.host.backup._WAIT_S", 0.01)
    dump = LocalHost(tmp_path).dump(Writer("db.service", ("dump",)))
    assert next(dump) == b"a"
    wait_until("signs of life", lambda: len(signs) > 2)
    assert list(dump) == [b"b"]
