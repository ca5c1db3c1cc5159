"""Manual jobs at moments that a real systemd cannot be made to hit."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from argosy.drivers.systemd import paths
from argosy.drivers.systemd.bus import UnitState, Watcher
from argosy.drivers.systemd.handle import SystemdHandle
from argosy.drivers.systemd.record import CommandRecord, UnitRecord
from argosy_core.rules.workloads import Event, Hello, Lost, StartAsked

UNIT = "a.service"
GATE = paths.gate_of(UNIT)


class FakeSystemd:
    """Has one stopped unit, whose start may wait at the gate.  Every answer takes a few turns of the event loop."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.is_start_waiting = False
        self.watchers: dict[str, Watcher] = {}
        self.job_watchers: dict[str, Callable[[], None]] = {}
        self.watch, self.unwatch = self.watchers.__setitem__, self.watchers.pop
        self.watch_jobs, self.unwatch_jobs = self.job_watchers.__setitem__, self.job_watchers.pop

    async def ready(self) -> None:
        pass

    async def properties(self, unit: str) -> dict[str, Any]:
        await turns(3)
        return {}

    async def states(self, *units: str) -> list[UnitState]:
        await turns(3)
        if self.is_start_waiting:
            return [UnitState("inactive", "start"), UnitState("activating", "start")]
        return [UnitState(), UnitState()]

    async def stop(self, unit: str) -> None:
        assert unit == GATE
        self.is_start_waiting = False
        self.job_watchers[UNIT]()
        await turns(1)

    def reconnect(self) -> None:
        for watcher in list(self.watchers.values()):
            watcher(None)


async def turns(count: int = 100) -> None:
    """Let other tasks run; by default until all of them are idle."""
    for _ in range(count):
        await asyncio.sleep(0)


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paths, "FILES", tmp_path)
    monkeypatch.setattr(paths, "RUN", tmp_path)
    (tmp_path / UNIT).touch()


async def opened(folder: Path) -> tuple[FakeSystemd, SystemdHandle, list[Event]]:
    """A handle that has said hello, and the list of its later events."""
    systemd = FakeSystemd()
    machine: Any = SimpleNamespace(
        systemd=systemd,
        boot_id="boot",
        folder=lambda _: folder,
        processes=lambda *_: [],
        notifications=SimpleNamespace(listen=lambda *_: None),
    )
    events: list[Event] = []
    handle = SystemdHandle(machine, UNIT, False, events.append)
    await turns()
    assert isinstance(events[0], Hello)
    events.clear()
    return systemd, handle, events


def test_a_unit_leaves_although_a_manual_start_waits(tmp_path: Path) -> None:
    async def scenario() -> None:
        systemd, handle, events = await opened(tmp_path)
        systemd.is_start_waiting = True
        systemd.job_watchers[UNIT]()
        await turns()
        handle.quit()
        await turns()
        assert [type(event) for event in events] == [StartAsked, Lost]

    asyncio.run(scenario())


@pytest.mark.parametrize(("is_start_waiting", "expected"), [(True, [StartAsked()]), (False, [])])
def test_a_new_connection_reports_only_a_missed_start_of_a_stopped_unit(
    tmp_path: Path, is_start_waiting: bool, expected: list[Event]
) -> None:
    """A request to stop would end a run that is just beginning."""

    async def scenario() -> None:
        systemd, _, events = await opened(tmp_path)
        systemd.is_start_waiting = is_start_waiting
        systemd.reconnect()
        await turns()
        assert events == expected

    asyncio.run(scenario())


def test_a_missed_start_of_a_failed_unit_is_reported_once(tmp_path: Path) -> None:
    kept = UnitRecord("boot", parts={UNIT: CommandRecord("start.0", True, 1, ended=True)})
    (tmp_path / "systemd.json").write_bytes(msgspec.json.encode(kept))

    async def scenario() -> None:
        systemd, _, events = await opened(tmp_path)
        systemd.is_start_waiting = True
        systemd.reconnect()
        await turns()
        assert [type(event) for event in events] == [Hello, StartAsked]

    asyncio.run(scenario())
