"""A Compose project in the simulator, and a visitor on each machine who notes which version would answer."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.ingress.table import instance_id
from argosy_core.rules.records import endpoint_key
from argosy_core.rules.workloads import HealthChanged
from kernel.sim import Faults, World

from ... import docker_compose
from ..images.yard import Yard
from ..ingress.edge import SimProxy, add_proxies
from ..ports.processes import SimHandle
from ..shell import _connected
from .test_reaching import Cluster, add_bridges

ROUTE = "shop.test"
UNIT = "shop-web.service"
#: The virtual seconds that a program needs to start, and those between two visits.
START_S = 3.0
VISIT_S = 0.05
#: The virtual seconds after which a test fails, since the command line would follow a release forever.
TEST_S_MAX = 900
#: What a visitor gets if no instance works.
NOTHING = "-"
CHECK = {"test": ["CMD", "true"]}


@dataclass
class Run:
    """One start of a container of the service ``web``."""

    version: str
    machine: str
    shim: object
    main: object
    began: float
    is_broken: bool = False

    @property
    def is_alive(self) -> bool:
        return self.shim.alive and self.shim.main is self.main

    @property
    def instance(self) -> str:
        return instance_id(endpoint_key("web.shop", self.machine, self.shim.unit))


class Visited(Cluster):
    """The variable VERSION decides what the program of ``web`` does.

    ``exits`` fails at once, ``quits`` ends at once with the status 0, ``sick`` never works, ``brief`` ends two seconds
    after it has begun to work, and ``vandal`` never works and breaks the containers that run. Any other version works
    after :data:`START_S`.
    """

    def __init__(self, yard: Yard, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(yard)
        self.world = yard.world
        self.proxies = add_proxies(yard.fleet, monkeypatch)
        self.runs: list[Run] = []
        #: The version like which every further run behaves, and that like which the runs of a version do.
        self.fate = ""
        self.fates: dict[str, str] = {}
        #: The most containers that have run at once.
        self.most_alive = 0
        #: By machine, the versions that its visitor has got, without repetitions.
        self.seen: dict[str, list[str]] = {}
        #: By machine, the seconds for which its visitor has got nothing.
        self.waited: dict[str, float] = {}
        add_bridges(yard.fleet, monkeypatch)
        for name, machine in yard.machines.items():
            machine.place.passes_check = lambda unit, name=name: self._answers(name, unit)
            machine.place.listens = lambda unit, port, name=name: self._answers(name, unit)
        run = SimHandle.run

        def run_container(handle: SimHandle, step: str, command: object) -> None:
            is_container = isinstance(command, ContainerRun)
            if is_container and "Healthcheck" in command.create and handle._shim is not None:
                handle._shim.emit(HealthChanged("starting"))
            run(handle, step, command)
            if is_container and handle._unit.startswith("shop-web") and handle._shim and handle._shim.main:
                self._note_start(handle._shim, dict(line.split("=", 1) for line in command.create["Env"])["VERSION"])

        monkeypatch.setattr(SimHandle, "run", run_container)
        self.restart()
        yard.ok("network", "enable")
        self.enable_ingress(machines=len(yard.machines))
        self._visit()

    def _note_start(self, shim: object, version: str) -> None:
        fate = self.fate or self.fates.get(version) or version
        for other in self.runs if fate == "vandal" else ():
            other.is_broken = True
        run = Run(version, shim.workloads.machine.name, shim, shim.main, self.world.now, fate in ("sick", "vandal"))
        self.runs.append(run)
        lifetime = {"exits": 0.3, "quits": 0.3, "brief": START_S + 2}.get(fate)
        self.most_alive = max(self.most_alive, len(self.alive()))
        if lifetime is not None:
            self.world.call_later(lifetime, lambda: run.is_alive and shim.end(0, status=int(fate != "quits")))

    def _works(self, run: Run) -> bool:
        return run.is_alive and not run.is_broken and self.world.now >= run.began + START_S

    def _answers(self, machine: str, unit: str) -> bool:
        runs = [run for run in self.runs if (run.machine, run.shim.unit) == (machine, unit)]
        return self._works(runs[-1]) if runs else True

    def _visit(self) -> None:
        assert self.world.now < TEST_S_MAX, self.yard.fleet.report("a command does not end")
        for name, proxy in self.proxies.items():
            instances = proxy.instances(ROUTE)
            versions = {run.version for run in self.alive() if run.instance in instances and self._works(run)}
            answer = "+".join(sorted(versions)) or NOTHING
            seen = self.seen.setdefault(name, [])
            if not seen or seen[-1] != answer:
                seen.append(answer)
            self.waited[name] = self.waited.get(name, 0.0) + VISIT_S * (answer == NOTHING)
        self.world.call_later(VISIT_S, self._visit)

    def alive(self) -> list[Run]:
        return [run for run in self.runs if run.is_alive]

    def forget_visits(self) -> None:
        self.seen.clear()
        self.waited.clear()

    def visits(self) -> list[str]:
        """Return what the visitors have got, which must be the same for all."""
        first, *others = self.seen.values()
        assert all(other == first for other in others), self.seen
        return first

    def set_version(self, version: str, **keys: object) -> None:
        self.write(web={"environment": {"VERSION": version}, "expose": [80], "healthcheck": CHECK} | keys)

    def begin(self, **keys: object) -> Run:
        """Deploy version 1, and return its container."""
        self.set_version("1", **keys)
        self.run(0, "deploy", "--route", f"web={ROUTE}")
        self.world.run(2)
        self.forget_visits()
        return self.runs[-1]

    def release(self, version: str, status: int = 0, **keys: object) -> str:
        self.set_version(version, **keys)
        return self.run(status, "deploy")

    def settles_on(self, *versions: str, seconds: int = 60) -> list[Run]:
        """Wait until only containers of these versions exist, and serve every visitor."""

        def is_settled() -> bool:
            machines = [machine for machine in self.yard.machines.values() if machine.alive]
            shims = [unit for machine in machines for unit in machine.place.shims if unit.startswith("shop-web")]
            instances = {run.instance for run in self.alive() if self._works(run)}
            is_routed = all(self.proxies[machine.name].instances(ROUTE) == instances for machine in machines)
            return is_routed and len(shims) == len(instances) and [run.version for run in self.alive()] == [*versions]

        self.yard.wait(is_settled, seconds)
        return self.alive()


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Visited]:
    """Three voters, unless the test's parameter gives the numbers of voters and agents."""
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    monkeypatch.setattr(SimProxy, "open_ports", lambda _: [80, 443])
    with World(1, Faults()) as world, _connected(Yard(world, tmp_path, *getattr(request, "param", ()))) as yard:
        yield Visited(yard, monkeypatch)
