"""No way of storing a unit gives one route to two services, or another's route to an operator."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy.control.access import Forbidden
from argosy_core.rules.records import UNITS
from kernel.errors import BadRequest
from kernel.sim import Faults, World

from .edge import Edge, file

TAKEN = r"Route=shop.test belongs to the service shop \(shop@.service\), not to"


@pytest.fixture
def edge(monkeypatch: pytest.MonkeyPatch) -> Iterator[Edge]:
    with World(1, Faults()) as world:
        made = Edge(world, monkeypatch)
        warnings = made.ask("unit.submit", files=[file("shop@", "Route=shop.test"), file("blog", "")])["warnings"]
        assert warnings == ["shop@.service: Route= has no effect until you run 'argosy ingress enable'"]
        yield made


@pytest.mark.parametrize("is_running", [False, True])
def test_every_command_refuses_a_route_of_another_service(edge: Edge, is_running: bool) -> None:
    edge.ask("unit.submit", files=[file("site@", "Route=%i.test")])
    if is_running:
        edge.do("unit.start", "blog")
    before = edge.stored(UNITS)
    new, changed = [file("new", "Route=SHOP.test./")], [file("blog", "Route=shop.test")]
    for verb, args in (
        ("unit.submit", {"files": new}),
        ("unit.submit", {"files": changed, "replace": True}),
        ("unit.update", {"files": changed}),
        *((verb, {"files": files}) for verb in ("unit.plan", "unit.apply") for files in (new, changed)),
        ("unit.start", {"units": ["site@free", "site@shop"]}),
        ("unit.load", {"units": ["site@shop"]}),
    ):
        with pytest.raises(BadRequest, match=TAKEN):
            edge.ask(verb, **args)
    with pytest.raises(BadRequest, match="belongs to the service one"):
        edge.ask("unit.submit", files=[file(name, "Route=both.test") for name in ("one", "two")])
    assert edge.stored(UNITS) == before


def test_scaling_and_rolling_back_check_their_routes(edge: Edge) -> None:
    edge.ask("unit.submit", files=[file("site@", "Route=%i.test"), file("old", "Route=2.test")])
    with pytest.raises(BadRequest, match=r"site@2.service: Route=2.test belongs to the service old"):
        edge.ask("unit.scale", unit="site@", count=2)
    edge.ask("unit.update", files=[file("old", "")])
    edge.ask("unit.scale", unit="site@", count=2)
    with pytest.raises(BadRequest, match="belongs to the service site"):
        edge.ask("unit.rollback", unit="old")


def test_a_service_shares_its_route_and_a_longer_path_is_another_route(edge: Edge) -> None:
    edge.ask("ingress.enable")
    edge.ask("unit.submit", files=[file("canary", "Service=shop\nRoute=shop.test"), file("api", "Route=shop.test/api")])
    edge.wait(lambda: edge.routes() == {"shop.test": "shop", "shop.test/api": "api"})
    edge.do("unit.destroy", "shop@", "api")
    edge.wait(lambda: edge.routes() == {"shop.test": "shop"})
    edge.ask("ingress.disable")
    edge.wait(lambda: not edge.routes())


def test_an_apply_gives_the_route_of_a_pruned_unit_to_a_new_one(edge: Edge) -> None:
    edge.ask("ingress.enable")
    edge.ask("unit.apply", files=[file("first", "Route=app.test")], set="app")
    edge.ask("unit.apply", files=[file("second", "Route=app.test")], set="app", prune=True)
    edge.wait(lambda: edge.routes()["app.test"] == "second")


def test_a_rollout_holds_the_routes_of_both_files(edge: Edge) -> None:
    edge.do("unit.start", "shop@1")
    edge.ask("unit.update", files=[file("shop@", "Route=next.test")], policy="monitor 20s")
    for host in ("next.test", "shop.test"):
        with pytest.raises(BadRequest, match="belongs to the service shop"):
            edge.ask("unit.submit", files=[file("new", f"Route={host}")])
    edge.wait(lambda: edge.ask("unit.rollout", unit="shop@")["phase"] == "done", 60)
    edge.ask("unit.submit", files=[file("new", "Route=shop.test")])


def test_of_concurrent_claims_on_different_hosts_one_wins_and_unrelated_ones_all_do(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with World(1, Faults()) as world:
        edge = Edge(world, monkeypatch, size=3)
        routes = ["same.test"] * 6 + [f"{number}.test" for number in range(12)]
        answers = [
            edge.send("unit.submit", on=f"m{number % 3 + 1}", files=[file(f"app{number}", f"Route={route}")])
            for number, route in enumerate(routes)
        ]
        edge.wait(lambda: all(answer.done for answer in answers))
        assert [answer.error for answer in answers[:6]].count(None) == 1
        assert [answer.error for answer in answers[6:]] == [None] * 12


def test_an_instance_that_a_timer_creates_takes_no_route_away(edge: Edge) -> None:
    edge.ask("ingress.enable")
    timer = {"name": "tick.timer", "content": "[Timer]\nOnActiveSec=1s\nUnit=site@shop.service\n"}
    edge.ask("unit.submit", files=[file("site@", "Route=%i.test"), timer])
    edge.ask("unit.start", units=["tick.timer"])
    edge.wait(lambda: edge.where("site@shop"))
    edge.world.run(1)
    assert edge.routes() == {"shop.test": "shop"}
    assert not edge.proxies["m1"].instances("shop.test")
    (row,) = edge.ask("ingress.list")["routes"]
    assert row["problems"] == ["site@shop.service does not get it: it belongs to shop"]


def test_an_operator_gets_no_route_and_no_service_of_others(edge: Edge) -> None:
    keys = {"path": "Route=shop.test/%i", "host": "Route=%i.test/admin", "part": "Service=%i", "own": "Route=own.test"}
    timer = {"name": "my-tick@.timer", "content": "[Timer]\nOnActiveSec=1s\nUnit=my-path@%i.service\n"}
    edge.ask("unit.submit", files=[timer, *(file(f"my-{name}@", text) for name, text in keys.items())])
    token = edge.ask("access.grant", name="ci", role="operator", units=["my-*"], ttl_s=600)["token"]
    for unit in ("my-path@admin", "my-host@shop", "my-part@shop", "my-tick@admin.timer"):
        with pytest.raises(Forbidden, match="an administrator must start it first"):
            edge.ask("unit.start", token, units=[unit])
    with pytest.raises(Forbidden, match="an administrator must start it first"):
        edge.ask("unit.submit", token, files=[file("my-host@shop", keys["host"])])
    with pytest.raises(Forbidden, match="an administrator must start it first"):
        edge.ask("unit.scale", token, unit="my-path@", count=1)
    for changed in ("Route=shop.test/admin", "Route=own.test\nService=shop"):
        with pytest.raises(Forbidden, match="only administrators can change"):
            edge.ask("unit.update", token, files=[file("my-own@", changed)])
    for verb in ("ingress.enable", "ingress.disable"):
        with pytest.raises(Forbidden):
            edge.ask(verb, token)
    edge.ask("unit.start", token, units=["my-own@1"])
    edge.ask("unit.update", token, files=[file("my-own@", keys["own"], version=2)])
