"""A simulated cluster of unequal machines, which can be added, cut off and taken away."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest

from actors.replica.messages import ReplicaError
from argosy.cli.failover import only_reads
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.notify.port import Outcome
from argosy_core.store.raft import Settings
from kernel.sim import World
from transport.client import UnansweredError

from ...fleet import Fleet, FleetMachine
from ...notify import senders
from ...ports.images import RATE_LIMITED, SimRegistry
from ...updates.test_reboots import SimDistribution
from ..project import ROWS
from ..site import Setting, Site, has_ended
from .containers import PoolContainers
from .memory import Memory, SimMeter
from .model import GIB, OFFICE, Fault, Pool, Server
from .projects import LABEL, NOTES

#: Virtual seconds that a download usually takes.
PULL_S = 2.0
#: With Raft's usual timing, its heartbeats would take three quarters of a journey's CPU time.
_TICK_S = 0.24
_RAFT = Settings(heartbeat_ticks=1, election_ticks=5, lost_link_ticks=3)
#: Virtual seconds for which a request waits for a leader.
_ELECTION_S = 15
#: With real timing, each turn of a new leader takes so many seconds, for its first two.
_SLOW_TURN_S = 0.15


def slow_down_raft(fleet: Fleet, patch: pytest.MonkeyPatch) -> None:
    """Let the voters send fewer heartbeats, from their next start on."""
    fleet.settings = replace(fleet.settings, tick_s=_TICK_S, raft=_RAFT)
    # Otherwise an idle leader would take its slow ticks for overload, and hand over.
    patch.setattr("actors.replica.handover.LATE_S", 5 * _TICK_S)


class PoolSite(Site):
    """Besides the pool's machines, it has one voter and one agent that have not joined yet."""

    containers_class = PoolContainers
    containers: PoolContainers

    def __init__(self, world: World, folder: Path, pool: Pool, patch: pytest.MonkeyPatch) -> None:
        self.servers = {server.name: server for server in pool.servers}
        #: the machines that only reach each other
        self.isolated: set[str] = set()
        #: the faults that outlast a repair, each with the machines that it impairs
        self._lasting: dict[Fault, tuple[str, ...]] = {}
        self._pool = pool
        #: the machine that gets commands only if no other one can
        self.avoided = ""
        agents = sum(server.is_agent for server in pool.servers)
        setting = Setting(pool.seed, machines=len(pool.servers) - agents + 1, agents=agents + 1)
        self._spare_voter = f"m{setting.machines}"
        self._spare_agent = f"a{setting.agents}"
        super().__init__(world, folder, setting, patch, lost=None)

    def prepare(self) -> None:
        super().prepare()
        fleet = self.fleet
        if not self._pool.has_real_timing:
            slow_down_raft(fleet, self._patch)
        if "bound port" in self._pool.traits:
            self.containers.address_owner = Random(self._pool.seed).choice(self._pool.servers).name
        self._block_isolated_senders()
        self.registry = SimRegistry(pull_s=PULL_S)
        self.memory = Memory(self.world, self.servers, self.containers)
        self.systems = {name: SimDistribution(machine, fleet, []) for name, machine in self.machines.items()}
        fleet.founders -= {self._spare_voter}
        self.discard(self._spare_voter)
        self.discard(self._spare_agent)
        self._set_distances()
        ports_of = fleet._ports

        def with_hardware(machine: FleetMachine) -> tuple[Any, ...]:
            ports, identity, fatal = ports_of(machine)
            server = self.servers[machine.name]
            ports = replace(ports, meter=SimMeter(machine, self.memory), distribution=self.systems[machine.name])
            machine.place.has_engine &= server.has_docker
            is_late = self._pool.is_labelled_late and server in self._pool.servers
            labels = {LABEL: "yes"} | ({} if is_late else self._pool.labels_of(server))
            return ports, replace(identity, memory=server.gib * GIB, cpus=4.0, metadata=labels), fatal

        self._patch.setattr(fleet, "_ports", with_hardware)

    def _set_distances(self) -> None:
        sites = ({name for name, server in self.servers.items() if server.site == site} for site in "abc")
        self.world.set_distance(*sites, round_trip_s=self._pool.round_trip_ms / 1000)

    def _block_isolated_senders(self) -> None:
        reach = senders.SimSender._reach
        unreachable = senders.Server(Outcome(error="the network is unreachable"))

        def reach_unless_isolated(sender: senders.SimSender, server: senders.Server, *rest: Any) -> None:
            reach(sender, unreachable if sender._machine.name in self.isolated else server, *rest)

        self._patch.setattr(senders.SimSender, "_reach", reach_unless_isolated)

    def reachable(self) -> list[FleetMachine]:
        machines = [machine for machine in super().reachable() if machine.name not in self.isolated]
        last = (self.fleet.agents, self.impaired, {self.avoided})
        return sorted(machines, key=lambda machine: [machine.name in names for names in last])

    @property
    def impaired(self) -> set[str]:
        """Return the machines that have a full disk, or an end of a broken link."""
        return {name for names in self._lasting.values() for name in names}

    def publish(self, tag: str, build: str = "") -> None:
        super().publish(tag, build)
        for engine in self.engines.values() if tag == NOTES else ():
            digest = engine.registry[tag]
            for name in (tag, f"{tag}@{digest}", f"{tag.partition(':')[0]}@{digest}"):
                engine.images[name] = LocalImage(digest, volumes=(ROWS,))

    def send(self, message: Any) -> Any:
        """Repeat a request during an election, and a read whose host is lost, as the real client does."""
        deadline = self.world.now + _ELECTION_S
        while True:
            try:
                return self._send_once(message)
            except UnansweredError:
                if not only_reads(message.command):
                    raise
            except ReplicaError:
                if self.world.now > deadline:
                    raise
                self.world.run(1)

    def _send_once(self, message: Any) -> Any:
        machine = self.reachable()[0]
        host = machine.host
        answer = host.control.ask(message, block=False)
        answers: list[object] = []
        answer.on_done(answers.append)
        assert self.world.run_until(lambda: answers or has_ended(machine, host), 60), f"no answer to {message}"
        if not answers:
            raise UnansweredError("the link was lost")
        return answer.get()

    def add(self, is_agent: bool, gib: int, has_docker: bool) -> Server:
        """Let a new machine join the first one's site, as ``machine add`` does once it has installed Argosy."""
        fleet = self.fleet
        name = self._spare_agent if is_agent else self._spare_voter
        self.servers[name] = Server(name, gib, has_docker, site=self._pool.servers[0].site)
        self._set_distances()
        fleet.machines.append(self.machines[name])
        if is_agent:
            fleet.agents.append(name)
            fleet._admit(name)
            self.machines[name].start()
        else:
            fleet.members[name] = (name, name, "")
            fleet.join(name)
        return self.servers[name]

    def discard(self, name: str) -> None:
        """Switch a machine off for good."""
        fleet = self.fleet
        self.machines[name].crash(power=True)
        fleet.machines.remove(self.machines[name])
        self.servers.pop(name, None)
        if name in fleet.agents:
            fleet.agents.remove(name)
        else:
            del fleet.members[name]

    def switch_off(self, name: str) -> None:
        """Cut a machine's power, which it cannot announce."""
        was_leader = self.fleet.leader() is self.machines[name]
        self.machines[name].crash(is_silent=True)
        if was_leader and self._pool.has_real_timing:
            self._slow_next_leader()

    def _slow_next_leader(self) -> None:
        if leader := self.fleet.leader():
            leader.keep_busy(_SLOW_TURN_S, 2.0)
        else:
            self.world.call_later(0.05, self._slow_next_leader)

    def begin_fault(self, fault: Fault, *machines: str) -> None:
        """Break something until :meth:`end_fault` is called."""
        self._lasting[fault] = machines
        if fault == "disk":
            self.machines[machines[0]].disk.fill()
        elif fault == "dependency":
            self._set_finder_health(False)
        self.repair()

    def end_fault(self, fault: Fault) -> None:
        machines = self._lasting.pop(fault)
        if fault == "disk":
            self.machines[machines[0]].disk.free()
        elif fault == "dependency":
            self._set_finder_health(True)
        elif fault == "link":
            self.world.heal()
        else:
            self.registry.refusal = ""

    def _set_finder_health(self, is_healthy: bool) -> None:
        containers = self.containers
        containers.sick = set() if is_healthy else {(OFFICE, "finder")}
        for container in containers.of(OFFICE, "finder"):
            containers.report_health(container, is_healthy)

    def isolate(self, *names: str) -> None:
        """Cut machines off from the others, the storage and the internet."""
        self.isolated = set(names)
        broken = self.world.cut
        self.world.partition(self.isolated)
        self.world.cut |= broken
        self.fleet.storage.cut_off.update(names)

    def cut_path(self, one: str, other: str) -> None:
        """Cut the link and the tunnel between two machines."""
        networks = self.fleet.networks

        def hears(name: str, peer: str, subnet: str) -> bool:
            return (name, peer) not in self.world.cut or subnet != networks[peer].state.subnet

        self.world.cut = {(one, other), (other, one)}
        for name, peer in self.world.cut:
            networks[name].overlay.hears = partial(hears, name, peer)

    def repair(self) -> None:
        """End all faults of machines, links and the registry, except those that last."""
        self.isolated = set()
        self.world.heal()
        self.fleet.storage.cut_off.clear()
        self.registry.pull_s = PULL_S
        self.registry.refusal = RATE_LIMITED if "registry" in self._lasting else ""
        if "link" in self._lasting:
            self.cut_path(*self._lasting["link"])
        for machine in self.fleet.machines:
            if not machine.alive:
                machine.start()
