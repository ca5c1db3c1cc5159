"""The simulated cluster of one test."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from kernel.sim import World

from ..fleet import FleetMachine
from ..journeys.pool.site import slow_down_raft
from ..journeys.site import Setting
from ..journeys.site import Site as JourneyCluster
from ..updates.test_reboots import SimDistribution
from .programs import Programs
from .project import LABEL
from .sites import DATABASE_IMAGE, IMAGE
from .visitors import Proxy

#: The machine on which every site begins.
HOME = "a1"
REBOOT_S = 20.0


class Layout(NamedTuple):
    """The machines that a test needs. Each one costs CPU time."""

    voters: int = 1
    #: Whether the machine to which services can move must be one whose loss leaves a quorum.
    has_spare_agent: bool = False

    def __or__(self, other: Layout) -> Layout:
        return Layout(max(self.voters, other.voters), self.has_spare_agent or other.has_spare_agent)


SMALLEST = Layout()


class _System(SimDistribution):
    def reboot(self) -> None:
        """Reboot, whether or not the other machines are on."""
        self.machine.world.call_later(0.01, lambda: self.machine.crash(power=True))
        self.machine.world.call_later(REBOOT_S, self.machine.start)


class Cluster(JourneyCluster):
    """Only the home may run the site at first. :meth:`admit_spare` adds a second machine."""

    containers_class = Programs
    containers: Programs

    def __init__(self, world: World, folder: Path, layout: Layout, patch: pytest.MonkeyPatch) -> None:
        setting = Setting(1, machines=layout.voters, agents=1 + layout.has_spare_agent)
        super().__init__(world, folder, setting, patch, lost=None)
        leader = self.fleet.leader().name
        followers = sorted(self.fleet.members.keys() - {leader}) or [leader]
        self.spare = "a2" if layout.has_spare_agent else followers[-1]
        #: The proxy of a machine that no operation drains, and that no condition switches off.
        self.entrance: Proxy = self.proxies[followers[0]]
        self.publish(IMAGE)
        self.publish(DATABASE_IMAGE)
        self.ok("machine", "metadata", HOME, f"{LABEL}=yes")

    def prepare(self) -> None:
        super().prepare()
        fleet = self.fleet
        if len(fleet.members) > 1:
            slow_down_raft(fleet, self._patch)
        else:
            fleet.settings = replace(fleet.settings, tick_s=0.5)
        self.proxies.update({name: Proxy(self.containers, self.world) for name in self.machines})
        systems = {name: _System(machine, fleet, []) for name, machine in self.machines.items()}
        ports_of = fleet._ports

        def with_system(machine: FleetMachine) -> tuple[Any, ...]:
            ports, *rest = ports_of(machine)
            return replace(ports, distribution=systems[machine.name]), *rest

        self._patch.setattr(fleet, "_ports", with_system)

    def admit_spare(self) -> None:
        self.ok("machine", "metadata", self.spare, f"{LABEL}=yes")

    def connect_storage(self) -> None:
        self._connect_storage()
        self.world.run(2)
