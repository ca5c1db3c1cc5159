"""Simulated servers of the storage: a daemon serves while its unit runs, and a disk that was away must catch up."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from fleet.storage.cluster import COPIES, COPIES_MIN, Member, Phase, StorageCluster
from fleet.storage.daemons import CONFIG_VARIABLE, NAME_VARIABLE, STORAGE_UNITS, Daemon
from fleet.storage.judgement import removal_refusal
from fleet.storage.membership import GIB
from fleet.storage.server_port import Disk, Done, Fitness, Group, Setup, StorageServers, Survey
from fleet.storage.status import Health, StorageStatus
from kernel.errors import Failed
from kernel.sim import SimMachine

from ..fleet import Fleet


class SimCeph:
    """Gives each machine the port, and a network, from its next start on; ``network enable`` must follow."""

    def __init__(self, fleet: Fleet) -> None:
        self.fitness: dict[str, Fitness] = {}  # by machine, unless it is fit
        self.broken: set[str] = set()  # machines whose disks cannot be formatted
        self.frozen: set[str] = set()  # machines whose disks complete no write
        self.files: set[str] = set()  # machines that have some
        self.reports: list[str] = []  # to the monitors
        self.repair_s = 2.0
        self.used = 0
        self.is_slow = False  # surveys get no answer
        self.alter: Callable[[Survey], Survey] = lambda survey: survey
        self.setup: Setup | None = None  # of the last survey
        self.external = StorageStatus(Health.HEALTHY, "", COPIES, 100)
        self.current_from: dict[int, float] = {}  # by the number of the disk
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
        monitors = [one for one in known if one.is_monitor]
        if 2 * len(quorum) <= len(monitors):
            raise Failed("timed out")
        preferred = sorted(disks, key=lambda member: member.is_emptying)
        current = tuple(one.number for one in preferred if self._fleet.world.now >= self.current_from[one.number])[
            :COPIES
        ]
        survey = Survey(
            *(tuple(one.daemon for one in members) for members in (monitors, quorum, metadata)),
            serves_folders=bool(metadata),
            disks=tuple(Disk(one.number, one in disks, self.used >= 0.95 * one.size, self.used) for one in known),
            groups=(Group(len(disks) >= COPIES_MIN, len(current) == COPIES, current),),
        )
        leaving = [one for one in known if one.phase is Phase.REMOVING and one not in disks]
        self._forgotten |= {one.number for one in leaving if not removal_refusal(cluster, survey, one.machine)}
        return self.alter(survey)


class _Port(StorageServers):
    def __init__(self, ceph: SimCeph, machine: SimMachine) -> None:
        self._ceph, self._machine, self._name = ceph, machine, machine.name

    def examine(self, device: str, done: Done[Fitness]) -> None:
        self._later(lambda: self._ceph.fitness.get(self._name, Fitness((), 200 * GIB, device)), done)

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
