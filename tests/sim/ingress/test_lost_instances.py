"""A route keeps its last instance while that instance's machine is lost."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.network import absence
from argosy_core.rules.ingress.proxy import HOLD_S
from kernel.sim import Faults, World

from .edge import Edge, file

ROUTE = "shop.test"


def start(edge: Edge, unit: str, machine: str) -> None:
    keys = f"Service=shop\nPort=http\nRoute={ROUTE},allow=10.0.0.0/8\n[X-Fleet]\nMachineID={machine}"
    edge.ask("unit.submit", files=[file(unit, keys)])
    edge.do("unit.start", unit)
    edge.fleet.books.kept.add(f"{unit}.service")


def servers(edge: Edge) -> list[str]:
    return ["lost" if one.is_lost else "ready" for one in edge.proxies["m1"].wanted.servers.get(ROUTE, ())]


@pytest.fixture
def edge(monkeypatch: pytest.MonkeyPatch) -> Iterator[Edge]:
    with World(1, Faults()) as world:
        made = Edge(world, monkeypatch, agents=1)
        made.ask("ingress.enable")
        start(made, "web", "a1")
        made.wait(lambda: servers(made) == ["ready"])
        yield made


def lose(edge: Edge) -> None:
    proxy = edge.proxies["m1"]
    required = proxy.wanted.required
    edge.machine("a1").crash(power=False)
    edge.wait(lambda: servers(edge) == ["lost"], 5)
    assert ROUTE in proxy.wanted.held and proxy.wanted.required == required != {}


def test_it_serves_until_a_successor_is_healthy_and_never_again(edge: Edge) -> None:
    lose(edge)
    start(edge, "next", "m1")
    edge.wait(lambda: servers(edge) == ["ready"], 1)
    edge.do("unit.stop", "next")
    assert not servers(edge)


def test_requests_are_held_when_its_machine_returns(edge: Edge) -> None:
    lose(edge)
    edge.world.run(HOLD_S + 3)
    assert servers(edge) == ["lost"] and not edge.proxies["m1"].wanted.held
    edge.machine("a1").start()
    assert edge.world.run_until(lambda: servers(edge) != ["lost"], 10)
    assert edge.proxies["m1"].wanted.held == {ROUTE}


def test_a_command_still_stops_the_route(edge: Edge) -> None:
    lose(edge)
    edge.do("unit.stop", "web", no_block=True)
    edge.wait(lambda: not servers(edge), 2)


def test_it_is_not_kept_beyond_the_limit(edge: Edge, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(absence, "KEPT_S_MAX", 2.0)
    lose(edge)
    edge.wait(lambda: not servers(edge), 3)


def test_an_instance_that_has_failed_is_not_kept(edge: Edge) -> None:
    edge.end("web")
    edge.wait(lambda: not servers(edge), 0.1)
    edge.machine("a1").crash()
    assert not edge.world.run_until(lambda: bool(servers(edge)), 6)


def test_failovers_in_quick_succession_are_no_crash_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        edge = Edge(world, monkeypatch, agents=2)
        edge.ask("ingress.enable")
        for name in ("a1", "a2"):
            edge.ask("machine.metadata", machine=name, metadata={"tier": "web"})
        keys = f"Port=http\nRoute={ROUTE}\n[X-Fleet]\nMachineMetadata=tier=web"
        edge.ask("unit.submit", files=[file("web", keys)])
        edge.do("unit.start", "web")
        proxy = edge.proxies["m1"]
        for _ in range(4):
            (row,) = (row for row in edge.ask("unit.list") if row["unit"] == "web.service")
            edge.machine(row["machine"]).crash()
            assert world.run_until(lambda: servers(edge) == ["lost"], 10)
            assert ROUTE in proxy.wanted.held
            edge.wait(lambda: servers(edge) == ["ready"])
            edge.machine(row["machine"]).start()
            world.run(HOLD_S / 2)
