"""What a unit misses during a backup's pause is not held against it; what it misses afterwards is."""

from __future__ import annotations

import math
from collections.abc import Iterator

import pytest

from actors.ports import Ports
from argosy_core.rules.workloads import HealthChanged
from kernel.sim import World

from ...sim.ports.processes import SimProcesses
from .test_hooks import Host

PAUSE_S = 20.0
CHECKED = "[Container]\nImage=a.test/a\nHealthCmd=true\nHealthInterval=2s\nHealthTimeout=2s\nHealthOnFailure=kill\n"


class PausingHost(Host):
    began = -math.inf

    def pause(self) -> None:
        self.began = self.machine.monotonic()

    def paused_within(self, seconds: float) -> float:
        now = self.machine.monotonic()
        return max(0, min(self.began + PAUSE_S, now) - max(self.began, now - seconds))


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Iterator[PausingHost]:
    with World(1) as world:
        made = PausingHost(world)
        monkeypatch.setattr(Ports, "paused_within", made.paused_within)
        yield made


def engine_says(host: PausingHost, status: str, then_s: float) -> None:
    manager = host.manager.actor_inbox.actor
    manager.in_turn(manager._on_event)(HealthChanged(status))
    host.world.run(then_s)


def test_the_watchdog_does_not_count_the_pause(host: PausingHost) -> None:
    host.start("[Service]\nExecStart=/bin/app\nWatchdogSec=5\n")
    host.pause()
    host.world.run(PAUSE_S + 2)
    assert host.state.sub == "running"
    host.world.run(3)
    assert host.state.result == "watchdog"


def test_a_health_check_does_not_fail_in_the_pause(host: PausingHost, monkeypatch: pytest.MonkeyPatch) -> None:
    host.start("[Service]\nExecStart=/bin/app\n[X-Argosy]\nHealthCheck=exec:/bin/true\nHealthRetries=1\n")
    host.pause()
    monkeypatch.setattr(SimProcesses, "probe", lambda _, probe, done: host.machine.later(2, lambda: done(False, "")))
    host.world.run(PAUSE_S)
    assert host.state.health == "passing"
    host.world.run(7)
    assert host.state.health == "failing"


@pytest.mark.parametrize("recovers", [True, False])
def test_the_engines_check_gets_another_turn(host: PausingHost, recovers: bool) -> None:
    host.start(CHECKED)
    engine_says(host, "healthy", 1)
    host.pause()
    host.world.run(2)
    engine_says(host, "unhealthy", PAUSE_S)
    assert host.state.health == "passing"
    if recovers:
        engine_says(host, "healthy", 0)
    host.world.run(15)
    assert host.state.sub == ("running" if recovers else "failed")
