"""Machines with containers, a distribution and a notification target, for the tests of drains in a round."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import Ended
from argosy_core.store.raft import Settings
from kernel.sim import World

from ..fleet import Fleet, FleetMachine
from ..ports.processes import SimHandle
from ..slots import Publisher
from ..stage import Stage
from ..storage.servers import SimCeph
from .test_reboots import HOOK, Site

_TICK_S = 0.24
_SERVICE = "[Service]\nRestart=always\nRestartSec=5\nStartLimitBurst=0\n"
DATABASE = (
    f"[Container]\nImage=mariadb:11\nVolume=data:/var/lib/mysql\n{_SERVICE}[X-Argosy]\nVolumeStorage=data block\n"
)
WEB = f"[Container]\nImage=web:1\n{_SERVICE}"


class Estate(Site):
    """With ``slots``, the machines are updated by system releases instead of packages."""

    def __init__(self, world: World, slots: Path | None = None, agents: int = 0, size: int = 3) -> None:
        self.events = []
        self._slots = None
        self._folder = slots
        Stage.__init__(self, world, 1, size, before=self._equip, agents=agents)
        self.ask = self.fleet.do
        self.ask("release.policy", policy={"commit_after": 1.0, "drain_limit": 20.0, "soak": 0.0})
        self.ask("notify.add", url=HOOK, name="hook")

    def _equip(self, fleet: Fleet) -> None:
        fleet.has_engines = True
        super()._equip(fleet)
        SimCeph(fleet)
        self.publisher = Publisher(fleet, self._folder) if self._folder else None
        ports_of = fleet._ports

        def with_version(machine: FleetMachine) -> tuple[Any, ...]:
            ports, identity, fatal = ports_of(machine)
            return ports, replace(identity, version=ports.slots.version if ports.slots else "sim"), fatal

        fleet._ports = with_version

    def run_containers(self, **files: str) -> None:
        if DATABASE in files.values():
            self.ask("network.enable")
            self.ask("storage.enable", 90)
        self.ask("unit.submit", files=[{"name": f"{name}.container", "content": text} for name, text in files.items()])
        for name in files:
            self.do("unit.start", name, no_block=True)
            self.wait(lambda name=name: self.where(name), 60)

    def update(self) -> None:
        if self.publisher is None:
            self.offer("docker.io")
        else:
            self.publisher.publish("2.0", 1)
            self.ask("release.rollout", version="2.0", plan={"soak": 0})

    def updated(self) -> set[str]:
        if self.publisher is None:
            return {machine for machine, event, _ in self.events if event == "install"}
        return {machine for machine, version in self.publisher.versions().items() if version == "2.0"}

    def break_on_updated_machines(self, patch: pytest.MonkeyPatch, unit: str) -> None:
        """Let the update break one service and no other container, so that no probe notices."""
        run = SimHandle.run

        def run_or_fail(handle: SimHandle, step: str, command: Any) -> None:
            shim = handle._shim
            is_concerned = shim is not None and shim.unit == f"{unit}.service" and isinstance(command, ContainerRun)
            if is_concerned and shim.workloads.machine.name in self.updated():
                shim.ends["main"] = Ended(step, True, 1)
                shim.emit(shim.ends["main"])
                shim.end(0)
            else:
                run(handle, step, command)

        patch.setattr(SimHandle, "run", run_or_fail)

    def starts(self, unit: str) -> int:
        return self.log().count(f"+{unit}")

    def skip(self, seconds: float) -> None:
        """Set all wall clocks forward."""
        for machine in self.fleet.machines:
            machine.offset += seconds

    def await_alert(self, text: str) -> None:
        self.wait(lambda: any(text in message.body for message in self.notified), 90)


class SlowEstate(Estate):
    """Raft's heartbeats are rare, because they would take most of the CPU time of a long test."""

    def __init__(self, world: World, patch: pytest.MonkeyPatch, agents: int = 0, size: int = 3) -> None:
        patch.setattr("actors.replica.handover.LATE_S", 5 * _TICK_S)
        super().__init__(world, agents=agents, size=size)

    def _equip(self, fleet: Fleet) -> None:
        raft = Settings(heartbeat_ticks=1, election_ticks=5, lost_link_ticks=3)
        fleet.settings = replace(fleet.settings, tick_s=_TICK_S, raft=raft)
        super()._equip(fleet)
