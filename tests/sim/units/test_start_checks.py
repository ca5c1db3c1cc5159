"""A starting container is ready as soon as its check passes or its port opens, whatever its engine's interval is."""

from __future__ import annotations

import math
from collections.abc import Iterator

import pytest

from actors.unit.reporter import Reporter
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.container.start_checks import PORT_S_MAX, ROUTED_S_MAX, port_patience
from argosy_core.rules.unitfile import parser
from argosy_core.rules.workloads import HealthChanged
from kernel.sim import Faults, World

from ..ports.processes import SimHandle
from ..stage import Stage

UNIT = "web.service"
CHECK = "HealthCmd=true\n"
ROUTE = "Route=shop.test,port=8000\n"


class Program(Stage):
    """One container, whose program works ``start_s`` after each start. Its engine checks only when a test says so."""

    def __init__(self, world: World, monkeypatch: pytest.MonkeyPatch, size: int) -> None:
        super().__init__(world, 1, size, lambda fleet: setattr(fleet, "has_engines", True))
        self.start_s = 3.0
        self.started_at = math.inf
        self.checks = 0
        self.image_has_check = False
        for machine in self.fleet.machines:
            machine.place.passes_check = self._check
            machine.place.listens = lambda unit, port: port == 8000 and self._works()
        run = SimHandle.run

        def run_container(handle: SimHandle, step: str, command: ContainerRun) -> None:
            if handle._unit == UNIT:
                self.started_at = world.now
                if self.image_has_check or "Healthcheck" in command.create:
                    handle._shim.emit(HealthChanged("starting"))
            run(handle, step, command)

        monkeypatch.setattr(SimHandle, "run", run_container)

    def _works(self) -> bool:
        return self.world.now >= self.started_at + self.start_s

    def _check(self, unit: str) -> bool:
        self.checks += 1
        return self._works()

    def start(self, container: str, own: str) -> None:
        text = f"[Container]\nImage=app:1\n{container}[Service]\nRestart=always\n[X-Argosy]\n{own}"
        self.fleet.do("unit.submit", files=[{"name": UNIT, "content": text}])
        self.do("unit.start", "web", no_block=True)
        self.wait(lambda: self.where("web"))
        self.world.run(0.5)

    def engine_says(self, status: str, detail: str = "") -> None:
        self.machine(self.where("web")).place.shims[UNIT].emit(HealthChanged(status, detail))
        self.world.run(0.5)

    def is_ready(self) -> bool:
        [row] = self.fleet.do("unit.list")
        return row["active"] == "active" and row["health"] != "failing"

    def lateness(self, seconds: float = 30.0) -> float:
        """Wait until the unit is ready, and return for how long its program has worked by then."""
        self.wait(self.is_ready, seconds)
        return self.world.now - self.started_at - self.start_s

    def restart_host(self) -> set[bool]:
        """Return whether the unit counts as ready in each of the states that the new host process reports."""
        machine = self.machine(self.where("web"))
        self.fleet.stop_host(machine)
        with pytest.MonkeyPatch.context() as patch:
            reported = []
            tell = Reporter.tell
            patch.setattr(Reporter, "tell", lambda reporter, state: (reported.append(state), tell(reporter, state)))
            machine.start()
            self.world.run(5)
        return {state.health != "failing" for state in reported}


@pytest.fixture
def web(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Program]:
    with World(1, Faults()) as world:
        yield Program(world, monkeypatch, getattr(request, "param", 1))


@pytest.mark.parametrize("container", [CHECK, CHECK + "Notify=healthy\n", ""], ids=["check", "awaited", "port"])
def test_a_routed_container_is_ready_within_a_second_also_after_a_crash(web: Program, container: str) -> None:
    web.start(container, ROUTE)
    assert 0 <= web.lateness() < 1.3
    web.end("web")
    web.world.run(1)
    assert 0 <= web.lateness() < 1.3


@pytest.mark.parametrize("web", [3], indirect=True)
def test_the_same_holds_after_a_failover(web: Program) -> None:
    web.start(CHECK, ROUTE)
    web.lateness()
    first_start = web.started_at
    web.machine(web.where("web")).crash()
    web.world.run_until(lambda: web.started_at > first_start, 120)
    web.world.run(0.5)
    assert 0 <= web.lateness() < 1.3


def test_the_check_of_an_image_decides_instead_of_the_port(web: Program) -> None:
    web.image_has_check = True
    web.machine("m1").place.listens = lambda unit, port: True
    web.start("", ROUTE)
    assert 0 <= web.lateness() < 1.3


@pytest.mark.parametrize("own", ["", "Route=tcp:5432\n"])
def test_a_database_gets_no_early_check(web: Program, own: str) -> None:
    web.start(CHECK, own)
    web.world.run(20)
    assert not web.checks and not web.is_ready()


def test_a_start_interval_applies_to_any_container_during_its_start_period(web: Program) -> None:
    web.start_s = 7.0
    web.start(CHECK + "HealthStartPeriod=20s\nHealthStartInterval=2s\n", "")
    assert 0 <= web.lateness() < 2.3 and web.checks == 4
    web.start_s = math.inf
    web.end("web")
    web.world.run(60)
    assert web.checks == 4 + 10


def test_extra_failures_do_not_count_and_have_a_limit(web: Program) -> None:
    web.start_s = math.inf
    web.start(CHECK + "HealthOnFailure=kill\n", ROUTE)
    first_start = web.started_at
    web.world.run(ROUTED_S_MAX + 2)
    checks = web.checks
    web.world.run(10)
    assert web.started_at == first_start and ROUTED_S_MAX / 2 < checks == web.checks <= ROUTED_S_MAX


def test_a_slow_start_is_noticed_although_the_engine_has_given_its_verdict(web: Program) -> None:
    web.start_s = 10.0
    web.start(CHECK, ROUTE)
    web.engine_says("unhealthy")
    assert 0 <= web.lateness() < 1.3


def test_the_engine_takes_over_with_its_first_verdict(web: Program) -> None:
    web.start(CHECK, ROUTE)
    web.lateness()
    web.engine_says("starting", "an earlier check has failed")
    assert web.is_ready()
    web.engine_says("healthy")
    checks = web.checks
    web.world.run(70)
    web.engine_says("unhealthy")
    assert web.checks == checks and not web.is_ready()


def test_a_container_that_breaks_in_its_start_period_becomes_unhealthy(web: Program) -> None:
    web.start(CHECK + "HealthStartPeriod=1h\nHealthInterval=5s\n", ROUTE)
    web.lateness()
    web.start_s = math.inf
    web.world.run(12)
    assert web.is_ready()
    web.world.run(5)
    assert not web.is_ready()


@pytest.mark.parametrize("container", [CHECK, ""], ids=["check", "port"])
def test_a_new_host_process_neither_skips_nor_repeats_the_wait(web: Program, container: str) -> None:
    web.start_s = 20.0
    web.start(container, ROUTE)
    first_start = web.started_at
    assert web.restart_host() == {False}
    assert 0 <= web.lateness() < 1.3
    assert web.restart_host() == {True}
    assert web.started_at == first_start


def test_a_port_that_stays_closed_is_named_and_delays_a_start_only_for_a_while(web: Program) -> None:
    web.start("", "Route=shop.test,port=8001\n")
    assert "nothing listens at port 8001" in str(web.fleet.do("unit.why", unit=UNIT))
    assert PORT_S_MAX <= web.lateness(2 * PORT_S_MAX) + web.start_s < PORT_S_MAX + 1


def test_a_closed_port_outlasts_the_deadline_of_an_update_that_starts_first() -> None:
    text = f"[Container]\nImage=app:1\n[X-Argosy]\n{ROUTE}Update=order start-first, deadline 40s\n"
    assert port_patience(parser.load_shared("web@1.service", text)) > 40


@pytest.mark.parametrize(
    ("container", "own"),
    [("", "Route=shop.test,port=9\n"), ("", "Route=old.test,redirect=shop.test\n"), ("Network=host\n", ROUTE)],
    ids=["discarded", "redirect", "host"],
)
def test_ports_that_prove_nothing_are_not_awaited(web: Program, container: str, own: str) -> None:
    web.start(container, own)
    assert web.is_ready()
