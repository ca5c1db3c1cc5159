"""When the ingress tells its proxy to hold a route's requests, and to close an instance's streams."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.ingress.ingress import IDLE_S
from argosy_core.rules.ingress.proxy import HOLD_S, Done, Wanted
from kernel.sim import Faults, World

from .edge import Edge, SimProxy, file

ROUTE = "shop.test"
KEYS = f"Application=shop\nRoute={ROUTE}\nWithdrawDelay=3s\n[Service]\nStateDirectory=shop"


@pytest.fixture
def edge(monkeypatch: pytest.MonkeyPatch) -> Iterator[Edge]:
    """One instance, which has run for a while."""
    with World(1, Faults()) as world:
        made = Edge(world, monkeypatch)
        made.ask("ingress.enable")
        made.ask("app.deploy", name="shop", files=[file("shop-web", KEYS)])
        world.run(HOLD_S + 5 * IDLE_S)
        yield made


@pytest.fixture
def told(edge: Edge, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What the proxy does with a request, at each change."""
    states, apply = ["serves"], SimProxy.apply
    assert not wanted(edge).held

    def noted(proxy: SimProxy, new: Wanted, done: Done) -> None:
        state = "serves" if new.servers.get(ROUTE) else "holds" if ROUTE in new.held else "fails"
        states.extend([state] * (state != states[-1]))
        apply(proxy, new, done)

    monkeypatch.setattr(SimProxy, "apply", noted)
    return states


def wanted(edge: Edge) -> Wanted:
    found = edge.proxies["m1"].wanted
    assert found is not None
    return found


def test_a_restart_holds_requests(edge: Edge, told: list[str]) -> None:
    edge.do("unit.restart", "shop-web")
    edge.wait(lambda: told == ["serves", "holds", "serves"])
    assert not wanted(edge).stopping


@pytest.mark.parametrize("successor", ["shop-web", "shop-renamed"])
def test_no_request_fails_during_a_release(edge: Edge, told: list[str], successor: str) -> None:
    edge.ask("app.deploy", name="shop", files=[file(successor, KEYS, 2)], is_named=True)
    edge.wait(lambda: edge.ask("app.releases", name="shop")[-1]["ended"])
    assert told == ["serves", "holds", "serves"]


def test_nor_when_a_rename_is_rolled_back(edge: Edge, told: list[str]) -> None:
    edge.ask("app.deploy", name="shop", files=[file("shop-renamed", KEYS, 2)], is_named=True)
    edge.wait(lambda: edge.where("shop-renamed"))
    edge.end("shop-renamed")
    edge.wait(lambda: edge.where("shop-web") and told[-1] == "serves")
    assert "fails" not in told


def test_a_route_that_a_release_drops_is_removed(edge: Edge) -> None:
    edge.ask("app.deploy", name="shop", files=[file("shop-web", "Application=shop")])
    edge.wait(lambda: not edge.routes())


@pytest.mark.parametrize(("stop_timeout", "goodbye_s"), [("4s", 2), ("infinity", 10)])
def test_a_stop_holds_nothing_and_lets_the_instance_close_its_streams_first(
    edge: Edge, told: list[str], stop_timeout: str, goodbye_s: float
) -> None:
    edge.ask("app.deploy", name="shop", files=[file("shop-web", f"{KEYS}\nTimeoutStopSec={stop_timeout}")])
    edge.wait(lambda: edge.ask("app.releases", name="shop")[-1]["ended"])
    instances = edge.proxies["m1"].instances(ROUTE)
    edge.do("unit.stop", "shop-web", no_block=True)
    edge.world.run(2)
    assert told[-1] == "fails" and not wanted(edge).signaled
    edge.wait(lambda: wanted(edge).signaled == instances, 2)
    edge.world.run(goodbye_s - 0.2)
    assert not wanted(edge).stopping
    edge.wait(lambda: wanted(edge).stopping == instances, 0.3)


def test_an_instance_that_does_not_return_is_awaited_for_a_limited_time(edge: Edge, told: list[str]) -> None:
    edge.end("shop-web")
    edge.world.run(HOLD_S - 1)
    assert told == ["serves", "holds"] and not wanted(edge).stopping
    edge.wait(lambda: told[-1] == "fails", 2 * IDLE_S)


def test_a_crash_loop_does_not_prolong_the_wait(edge: Edge, told: list[str]) -> None:
    edge.ask("app.deploy", name="shop", files=[file("shop-web", f"{KEYS}\nRestart=always\nRestartSec=10s")])
    edge.wait(lambda: edge.ask("app.releases", name="shop")[-1]["ended"])

    def crash() -> str:
        edge.end("shop-web")
        edge.world.run(11)
        return told[-2]

    assert [crash() for _ in range(10)] == ["holds"] * 4 + ["fails"] * 6
    edge.world.run(HOLD_S + IDLE_S)
    assert crash() == "holds"


def test_only_health_renews_the_hold(edge: Edge, told: list[str]) -> None:
    edge.ask("app.deploy", name="shop", files=[file("shop-web", f"{KEYS}\nRestart=always\nRestartSec=60s")])
    edge.wait(lambda: edge.ask("app.releases", name="shop")[-1]["ended"])
    told[:] = ["serves"]
    for _ in range(3):
        edge.end("shop-web")
        edge.world.run(66)
    assert told == ["serves", "holds", "fails", "serves", "fails", "serves", "fails", "serves"]


@pytest.mark.parametrize("hold_s", [10, 120])
def test_a_route_chooses_how_long_it_waits(edge: Edge, told: list[str], hold_s: int) -> None:
    edge.ask("app.deploy", name="shop", files=[file("shop-web", KEYS.replace(ROUTE, f"{ROUTE},hold={hold_s}s"))])
    edge.wait(lambda: edge.ask("app.releases", name="shop")[-1]["ended"])
    edge.end("shop-web")
    edge.world.run(hold_s - 1)
    assert told[-1] == "holds" and wanted(edge).hold_s == {ROUTE: hold_s}
    edge.wait(lambda: told[-1] == "fails", 2 * IDLE_S)
