"""Simulated servers of the storage: a daemon serves while its unit runs, and a disk that was away must catch up."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from argosy_core.rules.network.ranges import bridge_address
from argosy_core.rules.network.records import SUBNETS, SubnetRecord
from argosy_core.rules.records import key_of
from argosy_core.rules.storage import spread
from argosy_core.rules.storage.cluster import COPIES, COPIES_MIN, Member, Phase, Spread, StorageCluster
from argosy_core.rules.storage.daemons import CONFIG_VARIABLE, NAME_VARIABLE, STORAGE_UNITS, Daemon
from argosy_core.rules.storage.judgement import removal_refusal
from argosy_core.rules.storage.membership import GIB
from argosy_core.rules.storage.monitors import may_resign
from argosy_core.rules.storage.server_port import Disk, Done, Fitness, Group, Setup, StorageServers, Survey
from argosy_core.rules.storage.status import Health, StorageStatus
from kernel.errors import Failed
from kernel.sim import SimMachine

from ..fleet import Fleet


class SimCeph:
    """Gives each machine the port, and a network, from its next start on; ``network enable`` must follow."""

    def __init__(self, fleet: Fleet) -> None:
        self.fitness: dict[str, Fitness] = {}  # by machine, unless it is fit
        self.lacking = fleet.storage.lacking
        self.broken: set[str] = set()  # machines whose disks cannot be formatted
        self.frozen: set[str] = set()  # machines whose disks complete no write
        self.cuts: set[frozenset[str]] = set()  # pairs of machines whose link is broken
        self.detours: dict[str, str] = {}  # the other end, by each machine that avoids a link
        self.files: set[str] = set()  # machines that have some
        self.reports: list[str] = []  # to the monitors
        self.repair_s = 2.0
        self.used = 0
        self.is_slow = False  # surveys get no answer
        self.alter: Callable[[Survey], Survey] = lambda survey: survey
        self.setup: Setup | None = None  # of the last survey
        self.external = StorageStatus(Health.HEALTHY, "", COPIES, 100)
        self.current_from: dict[int, float] = {}  # by the number of the disk
        self.spread = Spread.MACHINES  # of the CRUSH rule
        self.domains: dict[str, str] = {}  # of the CRUSH map, by daemon
        self._placed: dict[str, str] = {}  # the domains that the copies respect so far
        self._placed_from = 0.0
        self._resigned: set[tuple[int, int]] = set()
        self._fleet = fleet
        self._forgotten: set[int] = set()
        fleet.add_networks()
        fleet.books.everywhere.update(STORAGE_UNITS)
        ports_of = fleet._ports

        def with_servers(machine: SimMachine) -> Any:
            ports, *rest = ports_of(machine)
            return replace(ports, storage_servers=_Port(self, machine)), *rest

        fleet._ports = with_servers  # type: ignore[method-assign]

    def running(self, daemon: Daemon) -> set[str]:
        """The machines on which a daemon runs."""
        return set(self._fleet.books.running.get(daemon.unit, ()))

    def tend(self, cluster: StorageCluster) -> Survey:
        known = [one for one in cluster.members if one.number not in self._forgotten]
        metadata, disks, quorum = ([one for one in known if one.machine in self.running(kind)] for kind in Daemon)
        monitors = [one for one in known if one.is_monitor and (one.number, one.resignations) not in self._resigned]
        quorum = [one for one in quorum if one in monitors]
        if 2 * len(quorum) <= len(monitors):
            raise Failed("timed out")
        survey = Survey(
            *(tuple(one.daemon for one in members) for members in (monitors, quorum, metadata)),
            serves_folders=bool(metadata),
            disks=tuple(Disk(one.number, one in disks, self.used >= 0.95 * one.size, self.used) for one in known),
            groups=(self._worst_group(known, disks),),
            spread=self.spread,
            domains=self.domains,
        )
        leaving = [one for one in known if one.phase is Phase.REMOVING and one not in disks]
        self._forgotten |= {one.number for one in leaving if not removal_refusal(cluster, survey, one.machine)}
        self._resigned |= {
            (one.number, one.resignations) for one in known if one.is_resigning and may_resign(one, survey)
        }
        self._follow(cluster)
        return self.alter(survey)

    def round_trips(self, source: str, addresses: Sequence[str]) -> dict[str, float]:
        live = self._fleet.leader().host.raft.view.store.live
        found = {}
        for machine in self._fleet.machines:
            item = live.get(key_of(SUBNETS, machine.name))
            if item is not None and machine.alive:
                address = bridge_address(SubnetRecord.load(item.value).subnet)
                found[address] = 2 * self._fleet.world.distance_s(source, machine.name)
        return {address: found[address] for address in addresses if address in found}

    def reaches(self, source: str, address: str) -> bool:
        members = self.setup.cluster.members if self.setup is not None else ()
        silent = {machine.name for machine in self._fleet.machines if not machine.alive}
        silent.update(*(cut - {source} for cut in self.cuts if source in cut))
        return not any(member.address == address and member.machine in silent for member in members)

    def _follow(self, cluster: StorageCluster) -> None:
        if cluster.spread is not None:
            self.spread = cluster.spread
            if self.domains != spread.wanted_domains(cluster):
                self.domains = spread.wanted_domains(cluster)
                self._placed_from = self._fleet.world.now + self.repair_s

    def _worst_group(self, known: list[Member], disks: list[Member]) -> Group:
        """Any two failure domains share some data, whose writes wait if both lack a disk."""
        now = self._fleet.world.now
        if now >= self._placed_from:
            self._placed = self.domains
        domains = {member: self._placed.get(member.daemon, member.daemon) for member in known}
        holders: dict[str, int] = {}
        for member in sorted(disks, key=lambda member: member.is_emptying):
            if now >= self.current_from[member.number]:
                holders.setdefault(domains[member], member.number)
        current = tuple(holders.values())[:COPIES]
        impaired = {domains[member] for member in known if member.phase is Phase.READY and member not in disks}
        is_active = len(disks) >= COPIES_MIN and len(impaired) <= COPIES - COPIES_MIN
        return Group(is_active, is_active and len(current) == COPIES and self._placed == self.domains, current)


class _Port(StorageServers):
    def __init__(self, ceph: SimCeph, machine: SimMachine) -> None:
        self._ceph, self._machine, self._name = ceph, machine, machine.name

    def examine(self, device: str, done: Done[Fitness]) -> None:
        fit = Fitness((), 200 * GIB, device, cannot_mount=self._ceph.lacking.get(self._name, ""))
        self._later(lambda: self._ceph.fitness.get(self._name, fit), done)

    def round_trips(self, addresses: Sequence[str], done: Done[dict[str, float]]) -> None:
        done(self._ceph.round_trips(self._name, addresses), None)

    def prepare(self, setup: Setup, daemon: Daemon, done: Done[dict[str, str]]) -> None:
        def work() -> dict[str, str]:
            self._ceph.files.add(self._name)
            if daemon is Daemon.DISK:
                if self._name in self._ceph.broken:
                    raise Failed("Input/output error")
                self._ceph.current_from[setup.member.number] = self._machine.world.now + self._ceph.repair_s
            return {CONFIG_VARIABLE: "/ceph.conf", NAME_VARIABLE: setup.member.daemon}

        self._later(work, done)

    def keep_up(self, setup: Setup, done: Done[None]) -> None:
        self._later(lambda: None, done)

    def report_exit(self, setup: Setup, daemon: Daemon, done: Done[None]) -> None:
        self._later(lambda: self._ceph.reports.append(f"{self._name}: {daemon} ended"), done)

    def report_loss(self, setup: Setup, lost: Member, done: Done[None]) -> None:
        self._later(lambda: self._ceph.reports.append(f"{self._name}: {lost.name} lost"), done)

    def unreached(self, addresses: Sequence[str], done: Done[list[str]]) -> None:
        done([address for address in addresses if not self._ceph.reaches(self._name, address)], None)

    def avoid_link(self, setup: Setup, link: Mapping[Member, Member], done: Done[None]) -> None:
        known = {self._name, *self._ceph.detours}
        self._ceph.detours = {end.machine: other.machine for end, other in link.items() if end.machine in known}
        done(None, None)

    def check_disk(self, setup: Setup, member: Member, done: Done[bool]) -> None:
        self._later(lambda: member.name not in self._ceph.frozen, done)

    def tend(self, setup: Setup, done: Done[Survey]) -> None:
        self._ceph.setup = setup
        if not self._ceph.is_slow:
            self._later(lambda: self._ceph.tend(setup.cluster), done)

    def erase(self, fsid: str, member: Member, done: Done[None]) -> None:
        def work() -> None:
            assert not any(self._name in self._ceph.running(daemon) for daemon in Daemon), "erased below a daemon"
            self._ceph.files.discard(self._name)

        self._later(work, done)

    def check_external(self, cluster: StorageCluster, key: str, done: Done[str]) -> None:
        self._later(lambda: "external", done)

    def survey_external(self, cluster: StorageCluster, key: str, done: Done[StorageStatus]) -> None:
        self._later(lambda: self._ceph.external, done)

    def _later(self, work: Callable[[], Any], done: Done[Any]) -> None:
        def run() -> None:
            try:
                done(work(), None)
            except Failed as error:
                done(None, error)

        self._machine.later(0.02, run)
