"""The engine, kernel, resolver, proxy and meter of a hollow machine, with real clocks or in virtual time."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial

import msgspec

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.figures.port import Measurement, Target
from argosy_core.rules.figures.series import Grid, Part, Subject
from argosy_core.rules.figures.values import Disk, MachineFigures, UnitFigures
from argosy_core.rules.ingress import proxy, records
from argosy_core.rules.network.lookup import Found
from argosy_core.rules.network.names_table import Change
from argosy_core.rules.network.port import Done
from argosy_core.rules.workloads import Event, HealthChanged, Inside, Notified, Process, Started
from kernel.sim import SimMachine
from tests.sim.ports.names import SimNames
from tests.sim.ports.network import SimNetwork
from tests.sim.ports.processes import SimContainers, SimHandle, SimProcesses, SimRunner, Workloads

from .hollow_apps import BACKEND
from .roster import Roster

#: Seconds from the start of a container until its health check passes.
_HEALTHY_S = 1.0
#: Seconds after which a container repeats a lookup that has found no address.
_LOOKUP_S = 0.5
_MACHINE_FIGURES = MachineFigures(0.0, 1.5, 8.0, 2**32, 2**35, 1.2, (Disk("/", ("data", "root"), 2**40, 2**39, 0.5),))
_UNIT_FIGURES = UnitFigures(0.01, 2**24, None, 1000.0, 1000.0)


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
                super().report(HealthChanged("starting"))  # Otherwise it would get requests before its first check.
                self._report_later(HealthChanged("healthy"))
                if isinstance(self._owner, HollowContainers):
                    self._owner.call(BACKEND, event.address)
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


class HollowProcesses(ReportingRunner, SimProcesses):
    """The processes of a hollow machine."""


class HollowContainers(ReportingRunner, SimContainers):
    """Containers that look up the backend of their application when they start."""

    def __init__(self, machine: SimMachine, workloads: Workloads, names: HollowNames) -> None:
        super().__init__(machine, workloads)
        self._names = names

    def call(self, name: str, address: str) -> None:
        """Let the container with this address look up a name until it resolves."""
        answer = self._names.look_up(name, address)
        if isinstance(answer, Found) and answer.addresses:
            self._names.unanswered.discard((name, address))
        else:
            self._names.unanswered.add((name, address))
            self.machine.later(_LOOKUP_S, partial(self._call_again, name, address))

    def _call_again(self, name: str, address: str) -> None:
        if address in self._names.table.scope.clients:
            self.call(name, address)
        else:  # The container is gone.
            self._names.unanswered.discard((name, address))


class HollowNetwork(SimNetwork):
    """Keeps only the last script of each table, so that its memory does not grow."""

    def nft(self, table: str, script: str, done: Done) -> None:
        self.scripts[table] = [script]
        done("", None)


class HollowNames(SimNames):
    """Keeps the table without its history."""

    def __init__(self) -> None:
        super().__init__()
        #: The names that containers still try to resolve, each with the container's address.
        self.unanswered: set[tuple[str, str]] = set()

    def is_current(self, roster: Roster, is_light: bool = False) -> bool:
        """Return whether all lookups have succeeded, and the names match. A light agent knows only services."""
        if self.unanswered or not roster.matches_services(self.table):
            return False
        return is_light or roster.matches_members(self.table)

    def update(self, change: Change) -> None:
        self.table.apply(change)


class HollowProxy:
    """A proxy that serves whatever it is told, and has no open requests."""

    directory = "/nonexistent"

    def __init__(self) -> None:
        self.wanted: proxy.Wanted | None = None

    def is_current(self, roster: Roster) -> bool:
        """Return whether the routes match."""
        return self.wanted is not None and roster.matches_routes(self.wanted.servers)

    def listening_ports(self) -> list[int]:
        return self.open_ports()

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


class HollowMeter:
    """Invents the figures of a machine and of its units, so that voters get reports of the real size."""

    def __init__(self, units: Callable[[], Collection[str]]) -> None:
        self._units = units

    def note_requests(self, _: object) -> None:
        """Keep no series."""

    def measure(self, _: Sequence[Target], done: Callable[[Measurement | None, BaseException | None], None]) -> None:
        """Take a sample."""
        done(Measurement(_MACHINE_FIGURES, dict.fromkeys(self._units(), _UNIT_FIGURES), {}), None)

    def read(self, subject: Subject, grid: Grid, done: Callable[[Part | None, BaseException | None], None]) -> None:
        """It keeps no series."""
        done(None, OSError("a hollow machine keeps no usage data"))
