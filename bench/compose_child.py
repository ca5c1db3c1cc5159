"""The processes of a hollow fleet that runs Compose applications.

The actors for the private network, names and routes are the real ones.  The engine, the kernel, the resolver and
HAProxy are simulated.  The arguments are those of :mod:`bench.hollow_child`.  The word ``survey`` on standard input
makes a process of machines write down what its proxies and resolvers know.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import Any

import msgspec

from actors import host_actors
from actors.agent import agent, followers
from actors.agent.messages import unpacked
from actors.ports import Ports
from brain.store import Item
from fleet.container.arguments import ContainerRun
from fleet.ingress import proxy, records
from fleet.network.lookup import Found
from fleet.network.names_table import Change
from fleet.network.port import Done
from fleet.workloads import Event, HealthChanged, Inside, Notified, Process, Started
from runners.sim.names import SimNames
from runners.sim.network import SimBridge, SimNetwork
from runners.sim.processes import SimContainers, SimHandle, SimProcesses, SimRunner

from . import hollow_child
from .pacing import PacedMachine, PacedNames, Pacer

#: The label of the machines that run an ingress.
EDGE = "edge"
#: The first of those machines.  The two before it are among those that lose power.
FIRST_INGRESS = 2
#: The environment variable with their number.
INGRESSES_VARIABLE = "BENCH_INGRESSES"
#: The name that the containers of every application look up.
BACKEND = "db"
#: The order to write a :class:`Survey`.
SURVEY = b"survey"
#: Seconds from the start of a container until its health check passes.
_HEALTHY_S = 1.0
#: The number from which the voters' simulated addresses are derived; those of the machines are lower.
_FIRST_VOTER = 60_000
#: The number of recent records that the machines of a process share.
_SHARED_MAX = 65_536
#: The machines that take their placements together.  Each gets few, because a service is spread over many machines.
_PLACEMENTS_AT_ONCE = 25


class Survey(msgspec.Struct):
    """What the machines of one process know."""

    #: for each ingress, the number of instances that get requests
    routed: list[int]
    #: the machines on which the newest container cannot resolve the name of its backend
    unresolved: int


def survey_file(journal: Path) -> Path:
    """Where the process with this journal writes its survey."""
    return journal.with_suffix(".survey")


class _Handle(SimHandle):
    """A workload that also reports its address, its health and its readiness."""

    _command: Process | Inside | ContainerRun | None = None

    def run(self, step: str, command: Process | Inside | ContainerRun) -> None:
        self._command = command
        super().run(step, command)
        self._command = None

    def report(self, event: Event) -> bool:
        if isinstance(event, Started) and event.main:
            if isinstance(self._command, ContainerRun):
                event = msgspec.structs.replace(event, address=self._command.networking.address)
                self._report_later(HealthChanged("healthy"))
            elif self._unit == records.UNIT:
                self._report_later(Notified({"READY": "1"}))
        return super().report(event)

    def _report_later(self, event: Event) -> None:
        shim = self._shim
        assert shim is not None
        main = shim.main
        self._owner.machine.later(_HEALTHY_S, lambda: self.report(event) if shim.main is main else None)


class ReportingRunner(SimRunner):
    """Its workloads report their address, their health and their readiness."""

    def open(self, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> SimHandle:
        return _Handle(self, unit, fenced, on_event)


class _Processes(ReportingRunner, SimProcesses):
    pass


class _Containers(ReportingRunner, SimContainers):
    pass


class _Network(SimNetwork):
    """Keeps only the last script of each table, so that its memory does not grow."""

    def nft(self, table: str, script: str, done: Done) -> None:
        self.scripts[table] = [script]
        done("", None)


class _Names(SimNames):
    """Keeps the table without its history."""

    def update(self, change: Change) -> None:
        self.table.apply(change)


class _Proxy:
    """A proxy that serves whatever it is told, and has no open requests."""

    directory = "/nonexistent"

    def __init__(self) -> None:
        self.wanted: proxy.Wanted | None = None

    def open_ports(self) -> list[int]:
        return []

    def is_set_up(self) -> bool:
        return self.wanted is not None

    def prepare(self, wanted: proxy.Wanted | None, done: proxy.Done) -> None:
        self.wanted = wanted or self.wanted
        done(None, None if self.wanted else proxy.ProxyError("the routes have not been read"))

    def apply(self, wanted: proxy.Wanted, done: proxy.Done) -> None:
        if self.wanted is not None:
            self.wanted = wanted
        done(proxy.Applied(is_running=self.wanted is not None), None)

    def statistics(self, routes: tuple[str, ...], done: proxy.Done) -> None:
        servers = self.wanted.servers if self.wanted is not None else {}
        counts = {route: proxy.RouteCounts((), len(instances)) for route, instances in servers.items()}
        done(proxy.Statistics(counts, 0, 0), None)

    def accepting(self, routes: tuple[str, ...], done: proxy.Done) -> None:
        servers = self.wanted.servers if self.wanted is not None else {}
        done({(route, server.instance) for route in routes for server in servers.get(route, ())}, None)

    def traffic(self, routes: tuple[str, ...], done: proxy.Done) -> None:
        done({}, None)

    def remove(self) -> None:
        self.wanted = None


@lru_cache(_SHARED_MAX)
def _shared(key: bytes, *fields: Any) -> tuple[bytes, Item | None]:
    return unpacked([key, list(fields) or None])


def _unpacked_once(change: list[Any]) -> tuple[bytes, Item | None]:
    """Let the machines of a process share the records that they all receive; their copies would not fit in memory."""
    key, fields = change
    return _shared(key, *(fields or ()))


class _Machines(hollow_child.Machines):
    def __init__(self, folder: Path, journal: str) -> None:
        super().__init__(folder, journal)
        self._books.everywhere.add(records.UNIT)
        PacedMachine.pacer.per_iteration = _PLACEMENTS_AT_ONCE
        PacedNames.pacer = Pacer(self._loop, self._dispatcher)
        host_actors.ServiceNames = PacedNames  # type: ignore[attr-defined]  # boot_agent has no other way in
        for module in (agent, followers):
            module.unpacked = _unpacked_once  # type: ignore[attr-defined]
        self._survey_file = survey_file(Path(journal))
        self._ingresses = range(FIRST_INGRESS, FIRST_INGRESS + int(os.environ[INGRESSES_VARIABLE]))
        self._parts: dict[int, tuple[SimBridge, _Names, _Proxy]] = {}

    def equip(self, number: int, ports: Ports) -> tuple[Ports, dict[str, str]]:
        assert isinstance(ports.processes, SimProcesses)
        place = ports.processes.machine, ports.processes.workloads
        bridge, names, haproxy = self._parts[number] = SimBridge(), _Names(), _Proxy()
        ports = replace(ports, processes=_Processes(*place), containers=_Containers(*place))
        ports = replace(ports, network=_Network(number), bridge=bridge, names=names, proxy=haproxy)
        return ports, {EDGE: "yes"} if number in self._ingresses else {}

    @staticmethod
    def equip_voter(name: str, ports: Ports) -> Ports:
        """A voter is in the private network, and runs no containers."""
        network = _Network(_FIRST_VOTER + int(name.removeprefix("m")))
        return replace(ports, network=network, names=_Names(), proxy=_Proxy(), images=None)

    def obey(self, order: bytes) -> None:
        if order == SURVEY:
            PacedNames.pacer.add(self._write_survey)  # after the updates of names that are waiting
        else:
            super().obey(order)
            del self._parts[int(order)]

    def _write_survey(self) -> None:
        survey = Survey([], 0)
        for number, (bridge, names, haproxy) in self._parts.items():
            if number in self._ingresses:
                servers = haproxy.wanted.servers.values() if haproxy.wanted is not None else ()
                survey.routed.append(sum(not server.is_lost for instances in servers for server in instances))
            if bridge.saved.containers:
                answer = names.look_up(BACKEND, bridge.saved.containers[-1].address)
                if not (isinstance(answer, Found) and answer.addresses):
                    survey.unresolved += 1
        draft = self._survey_file.with_suffix(".draft")
        draft.write_bytes(msgspec.json.encode(survey))
        draft.replace(self._survey_file)


if __name__ == "__main__":
    raise SystemExit(hollow_child.main(*sys.argv[1:], kind=_Machines))
