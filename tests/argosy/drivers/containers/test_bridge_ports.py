"""The ports of the machine's bridge are read on any kernel, and a failure to read them is answered."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import Mock

import pytest

from argosy.drivers.containers import bridge
from argosy.drivers.containers.engine.calls import EngineCalls
from argosy_core.rules.network.port import NetworkError

DEFECT = "a planted defect"
NETWORKING = Mock(address="10.128.0.4", container_range="10.128.0.0/12")


def on_bridge(tmp_path, action):
    async def run():
        return await action(bridge.MachineBridge(EngineCalls(Mock(), asyncio.get_running_loop()), tmp_path))

    return asyncio.run(run())


async def restore(made):
    errors = []
    made.restore_ports(lambda _, error: errors.append(error))
    await asyncio.wait(made._tasks)
    return errors


async def admit(made):
    async with made.admitting(NETWORKING):
        return "started"


@pytest.fixture(autouse=True)
def no_changes(monkeypatch):
    monkeypatch.setattr(bridge, "transactions", Mock())
    monkeypatch.setattr(bridge, "mark_ports", Mock())


def test_the_first_container_starts_while_the_kernel_has_not_loaded_veth(tmp_path, monkeypatch):
    """For a type that the kernel does not know yet, ``ip -json link show type`` prints ``{}`` for each other link."""
    monkeypatch.setattr(bridge, "run_program", lambda words: json.dumps([{} if "type" in words else {"ifname": "lo"}]))
    assert on_bridge(tmp_path, restore) == [None]
    assert on_bridge(tmp_path, admit) == "started"


@pytest.mark.provokes(DEFECT)
def test_a_defect_is_answered_and_fails_the_start_with_a_reason(tmp_path, monkeypatch):
    monkeypatch.setattr(bridge, "run_program", Mock(side_effect=KeyError(DEFECT)))
    (error,) = on_bridge(tmp_path, restore)
    assert isinstance(error, NetworkError)
    with pytest.raises(OSError, match="cannot be protected: unexpected KeyError"):
        on_bridge(tmp_path, admit)
