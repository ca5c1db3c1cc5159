"""The steps of a host process before it stops."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from actors.replica.messages import ReplicaStatus, TransferLeadership
from argosy.host import shutdown
from argosy.host.shutdown import is_machine_stopping


@pytest.mark.parametrize(("state", "expected"), [("stopping", True), ("running", False), ("degraded", False)])
def test_a_shutdown_of_the_machine_is_not_a_planned_restart(
    state: str, expected: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The state comes from ``systemctl is-system-running``."""
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f"#!/bin/sh\necho {state}\nexit 1\n")
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    assert asyncio.run(is_machine_stopping()) is expected


def test_without_systemd_the_machine_is_not_shutting_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """There is no systemctl to ask."""
    monkeypatch.setenv("PATH", str(tmp_path))
    assert not asyncio.run(is_machine_stopping())


def test_a_leader_stops_when_another_voter_leads(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """It polls its replica until that has become a follower."""
    fields = msgspec.structs.fields(ReplicaStatus)
    empty = {field.name: {"str": "", "int": 0}.get(getattr(field.type, "__name__", ""), []) for field in fields}
    answers = [ReplicaStatus(**{**empty, "role": role, "active": ["b"]}) for role in ("leader", "leader", "follower")]

    async def ask(raft: object, message: object) -> ReplicaStatus:
        return answers.pop(0)

    class Raft:
        def offer(self, message: object) -> None:
            assert isinstance(message, TransferLeadership)

    monkeypatch.setattr(shutdown, "ask", ask)
    with caplog.at_level("INFO"):
        asyncio.run(shutdown.transfer_leadership(Raft()))
    assert (answers, caplog.messages) == ([], [])


@pytest.mark.parametrize("step", [shutdown.prepare_restart, shutdown.keep_serving, shutdown.transfer_leadership])
def test_a_step_that_times_out_says_so(step, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(shutdown, "ask", AsyncMock(side_effect=TimeoutError))
    with caplog.at_level("INFO"):
        asyncio.run(step(Mock()))
    assert caplog.messages[0].endswith(": no answer in time")
