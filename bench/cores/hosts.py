"""Boots the production actors of voters and agents on virtual event loops."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Self
from unittest.mock import patch

from actors.machine import Identity
from actors.ports import Ports
from actors.replica.state import Replica
from argosy.host import host_actors
from argosy.host.host_actors import Environment, HostActors, boot, boot_agent
from argosy.host.stand_in.stand_in import TICK_S, StandIn
from argosy_core.rules.ingress.records import UNIT
from kernel.sim import SimMachine, World
from tests.sim.ports.ledger import ProcessLedger
from tests.sim.ports.network import SimBridge, simulated_peer
from tests.sim.ports.processes import Workloads
from tests.sim.ports.volumes import SimVolumes
from transport.router import agent_sender
from transport.tls import PrivateFile

from ..fleets.bare_units import BareMachine
from ..fleets.hollow_ports import HollowContainers, HollowMeter, HollowNames, HollowProcesses, HollowProxy
from .charges import Charges
from .devices import ChargedArchive, ChargedDisk, ChargedNetwork, Outbox
from .light import LightAgent, LightBareMachine, LightMachine
from .links import Links
from .timeline import Loop, Processor, Thread, TimelineWorld

#: The wall time at which the monotonic clocks would show zero.
_EPOCH_S = 1_700_000_000.0


class Ledger(ProcessLedger):
    """Knows where each unit runs, in less memory than the simulator's ledger."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        #: The machine of each running unit, apart from the ingress.
        self.homes: dict[str, str] = {}
        #: How often a unit has started while it ran on another machine.
        self.doubled = 0

    def started(self, unit: str, machine: str, fence: int) -> None:
        if unit != UNIT:
            self.starts += 1
            self.doubled += self.homes.get(unit, machine) != machine
            self.homes[unit] = machine

    def ended(self, unit: str, machine: str) -> None:
        if self.homes.get(unit) == machine:
            del self.homes[unit]
            if self.on_end is not None:
                self.on_end(unit, machine)


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What all hosts of a fleet share."""

    world: TimelineWorld
    ledger: Ledger
    charges: Charges
    folder: Path
    has_containers: bool
    links: dict[str, Links] = field(default_factory=dict)
    outbox: Outbox = field(default_factory=Outbox)
    #: The errors that have ended hosts.
    failures: list[BaseException] = field(default_factory=list)


class Host:
    """A machine and its host process, to which it also is the clock port."""

    actors: HostActors

    def __init__(self, around: Surroundings, number: int, loop: Loop, role: str, labels: dict[str, str]) -> None:
        self.id = f"{number:032x}"
        self.name = f"{role}{number}"
        ip = simulated_peer(number).address
        self.address = f"{ip}:7000"
        self.loop = loop
        self.monotonic = loop.clock
        self._around = around
        self._machine = SimMachine(around.world, self.name, lambda _: None)
        self._machine.alive = True
        self._workloads = Workloads(self._machine, around.ledger)
        sender = agent_sender(self.id) if role == "agent" else self.id
        self.links = Links(around.links, self.id, sender, loop, around.charges)
        around.links[self.id] = self.links
        around.links[self.address] = self.links
        self.identity = Identity(self.id, self.name, self.address, "", ip, labels, role, "hollow")
        self.ports = Ports(
            self,
            self._machine,
            ChargedDisk(around.folder / self.name, loop, around.charges),
            self.links,
            HollowProcesses(self._machine, self._workloads),
            volumes=SimVolumes(self._machine, {}),
            meter=HollowMeter(lambda: self.actors.machine.actor_inbox.actor._units),
        )
        if around.has_containers:
            network = ChargedNetwork(number, Thread(loop.processor), around.charges.nft)
            self.ports = replace(self.ports, network=network, names=HollowNames(), proxy=HollowProxy())
            self.identity = replace(self.identity, manages_network=True)

    def wall(self) -> float:
        return _EPOCH_S + self.monotonic()

    @property
    def is_alive(self) -> bool:
        return self._machine.alive

    def _environment(self) -> Environment:
        dispatcher = self.loop.dispatcher
        return Environment("cluster", self.ports, dispatcher, dispatcher, None, self._around.failures.append)

    @property
    def is_fenced(self) -> bool:
        """Whether the lease's deadline for exclusive units has passed."""
        return self._machine.world.now >= self._workloads.stop_at

    def power_off(self, is_silent: bool) -> None:
        """End the host and its units at once."""
        machine = self.actors.machine.actor_inbox.actor
        if isinstance(machine, BareMachine):
            machine.power_off()
        self.actors.system.crash()
        self._machine.alive = False
        self._workloads.power_off()
        self.links.cut(is_silent)

    def _next_boot(self) -> Self:
        """Return this machine with a new boot id and a core of its own, before its actors start."""
        loop = Loop(Processor(self.loop.timeline))
        host = type(self)(self._around, int(self.id, 16), loop, self.identity.role, self.identity.metadata)
        host._workloads.boots = self._workloads.boots
        host.ports = replace(host.ports, processes=HollowProcesses(host._machine, host._workloads))
        if self._around.has_containers:
            host.ports.network.overlay.plan = self.ports.network.overlay.plan
            host.ports = replace(host.ports, bridge=self.ports.bridge)
        return host


class AgentHost(Host):
    """A machine without a vote."""

    def start(self, seeds: dict[str, str], is_light: bool) -> None:
        """Boot its actors."""
        self.is_light = is_light
        self._seeds = seeds
        if self._around.has_containers:
            containers = HollowContainers(self._machine, self._workloads, self.ports.names)
            self.ports = replace(self.ports, containers=containers, bridge=self.ports.bridge or SimBridge())
            light_actors = {"Agent": LightAgent, "Machine": LightMachine}
        else:
            BareMachine.books = self._around.ledger
            light_actors = {"Agent": LightAgent, "Machine": LightBareMachine}
        with patch.dict(vars(host_actors), light_actors if is_light else {}):  # boot_agent has no other way in.
            self.actors = boot_agent(self._environment(), self.identity, seeds)
        self.links.on_link = self.actors.router.link_changed

    def rebooted(self) -> AgentHost:
        """Boot the machine after a power cut, and return its new host."""
        host = self._next_boot()
        host.loop.wake(partial(host.start, self._seeds, self.is_light))
        return host


class VoterHost(Host):
    """A voter, with its log, its archive of events and its stand-in. It has no container engine."""

    def start(self, snapshot_name: str, snapshot: bytes) -> None:
        """Boot its actors from a founding snapshot."""
        folder = self._around.folder / self.name
        folder.mkdir()
        (folder / snapshot_name).write_bytes(snapshot)
        self._boot()

    def rebooted(self) -> VoterHost:
        """Boot the machine from its files after a power cut, and return its new host, which pays for reading them."""
        self.ports.events.close()
        host = self._next_boot()
        host.loop.wake(host._boot)
        return host

    def _boot(self) -> None:
        folder = self._around.folder / self.name
        self._archivist = Thread(self.loop.processor)
        self._watchdog = Thread(self.loop.processor)
        self.ports = replace(
            self.ports,
            keyring=PrivateFile(folder.with_suffix(".keyring")),
            events=ChargedArchive(folder.with_suffix(".events"), self.id, self._archivist),
            sender=self._around.outbox,
        )
        self.actors = boot(self._environment(), self.identity)
        self.links.on_link = self.actors.router.link_changed
        self._stand_in = StandIn(self.actors, self._send_now, self.loop.timeline.clock)
        self._plan_tick()

    @property
    def replica(self) -> Replica:
        return self.actors.raft.view

    @property
    def used_s(self) -> float:
        """The CPU time of all threads of the host process."""
        return self.loop.used_s + self._archivist.used_s + self._watchdog.used_s

    def _plan_tick(self) -> None:
        self.loop.timeline.at(self.loop.timeline.now + TICK_S, partial(self._watchdog.measure, self._tick))

    def _tick(self) -> None:
        if self.is_alive:
            self.links.tap = self._see if self._stand_in.tick() else None
            self._plan_tick()

    def _see(self, sender: str, frame: bytes) -> None:
        self._watchdog.measure(partial(self._stand_in.see, sender, frame))

    def _send_now(self, machine: str, frame: bytes) -> None:
        self._watchdog.work(self._around.charges.link.of(len(frame)))
        self.links.send_now(machine, frame)
