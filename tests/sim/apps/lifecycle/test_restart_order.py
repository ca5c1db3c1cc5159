"""``app restart`` takes dependencies first, independent services together, and the instances of one service in turn."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.local import identity
from argosy_core.rules.deploy.restart import RESTARTS, RestartRecord
from kernel.sim import Faults, World

from ....argosy_core.rules.compose.projects import volume
from ...stage import Stage
from ..test_depends_on import CHECKED, HEALTHY, Composed


def client_of(service: str, **more: Any) -> dict[str, Any]:
    return {"restart": "always", "depends_on": {service: HEALTHY}} | more


#: The names sort against the order.
CHAIN = {"store": CHECKED, "cart": client_of("store", **CHECKED, deploy={"replicas": 2}), "app": client_of("cart")}
IN_ORDER = ["store", "store healthy", "cart@1", "cart@1 healthy", "cart@2", "cart@2 healthy", "app"]


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Composed]:
    with World(1, Faults()) as world:
        yield Composed(Stage(world, 1, before=lambda fleet: setattr(fleet, "has_engines", True)), monkeypatch)


def records(shop: Composed) -> list[RestartRecord]:
    machine = next(machine for machine in shop.fleet.machines if machine.alive)
    live = machine.host.raft.view.store.live
    return [RestartRecord.load(item.value) for key, item in live.items() if key.startswith(RESTARTS)]


def begin(shop: Composed) -> None:
    shop.started.clear()
    shop.fleet.do("app.restart", name="shop", no_block=True)


def finish(shop: Composed) -> str:
    """Return why the restart has failed, if it has."""
    shop.stage.wait(lambda: all(record.failure for record in records(shop)), 60)
    return "".join(record.failure for record in records(shop))


def test_the_order_outlives_a_second_restart_and_the_leader(shop: Composed) -> None:
    assert not shop.up(CHAIN)
    begin(shop)
    shop.stage.do("unit.restart-rolling", "shop-app", no_block=True)
    shop.stage.wait(lambda: "cart@1" in shop.started)
    leader = shop.fleet.leader()
    leader.crash(power=False)
    leader.start()
    shop.world.run(5)
    assert not finish(shop) and shop.started == IN_ORDER


def test_dependents_keep_running_if_their_dependency_does_not_come_back(shop: Composed) -> None:
    assert not shop.up(CHAIN | {"store": CHECKED | {"restart": "no"}, "mail": {"restart": "always"}})
    shop.check_s = 1000
    begin(shop)
    shop.stage.wait(lambda: {"store", "mail"} <= set(shop.started))
    shop.stage.end("shop-store")
    assert "shop-store.service has failed" in finish(shop)
    shop.world.run(5)
    assert sorted(shop.started) == ["mail", "store"] and set(shop.running()) == {"app", "cart@1", "cart@2", "mail"}


def test_a_dependency_without_a_check_must_stay_up_briefly(shop: Composed) -> None:
    assert not shop.up({"store": {}, "app": client_of("store", depends_on={"store": {"condition": "service_started"}})})
    begin(shop)
    shop.stage.wait(lambda: "store" in shop.started)
    shop.world.run(1)
    shop.stage.end("shop-store")
    assert "shop-store.service has failed" in finish(shop) and shop.started == ["store"]


def test_the_replicas_of_app_scale_take_turns_with_the_first(shop: Composed) -> None:
    assert not shop.up({"cart": CHECKED, "app": client_of("cart")})
    shop.fleet.do("app.scale", name="shop", replicas={"cart": 2})
    begin(shop)
    assert not finish(shop) and shop.started == ["cart", "cart healthy", "cart@2", "cart@2 healthy", "app"]


def test_no_order_is_stored_while_an_older_host_may_lead(shop: Composed, monkeypatch: pytest.MonkeyPatch) -> None:
    assert not shop.up(CHAIN)
    monkeypatch.setattr(identity, "VERSION", "0.11.0")
    shop.fleet.machines[1].crash(power=False)
    shop.fleet.machines[1].start()
    shop.stage.wait(lambda: "0.11.0" in {row["argosy"] for row in shop.fleet.do("machine.list")})
    begin(shop)
    assert [record.services for record in records(shop)] == [{}, {}]
    assert not finish(shop) and sorted(shop.started) == sorted(IN_ORDER)


@pytest.mark.parametrize("loses_machine", [False, True])
def test_a_global_service_takes_its_turn(shop: Composed, loses_machine: bool) -> None:
    shop.fleet.books.everywhere.add("shop-agent.service")
    agent = client_of("store", **CHECKED, deploy={"mode": "global"})
    assert not shop.up({"store": CHECKED, "agent": agent, "app": client_of("agent")})
    machines = len(shop.fleet.machines)
    if loses_machine:
        shop.fleet.machines[-1].crash()
        shop.world.run(60)
        machines -= 1
    begin(shop)
    assert not finish(shop)
    assert shop.started == ["store", "store healthy", *["agent"] * machines, *["agent healthy"] * machines, "app"]


def test_a_failure_leaves_no_service_down_that_has_exited_with_its_dependency(shop: Composed) -> None:
    clients = {"app": client_of("store", restart="no"), "cart": client_of("store")}
    assert not shop.up({"store": CHECKED, "mail": {}} | clients)
    shop.check_s = 8
    begin(shop)
    shop.stage.wait(lambda: {"store", "mail"} <= set(shop.started))
    shop.stage.end("shop-mail")
    shop.world.run(2)
    shop.stage.end("shop-app")
    assert "shop-mail.service has failed" in finish(shop)
    shop.world.run(10)
    assert set(shop.running()) == {"store", "app", "cart"} and "cart" not in shop.started


def test_services_that_may_form_a_quorum_take_turns(shop: Composed) -> None:
    data = {"node1": "data", "node2": "two", "node3": "three"}
    nodes = {name: CHECKED | {"image": "galera:11", "volumes": [volume(own)]} for name, own in data.items()}
    nodes["node1"] |= client_of("node2")
    assert not shop.up(nodes | {"app": {"depends_on": dict.fromkeys(nodes, HEALTHY)}})
    begin(shop)
    assert not finish(shop)
    assert shop.started == ["node2", "node2 healthy", "node3", "node3 healthy", "node1", "node1 healthy", "app"]


def test_services_with_one_image_and_one_volume_restart_together(shop: Composed) -> None:
    sharing = CHECKED | {"image": "django:6", "volumes": [volume("data")]}
    assert not shop.up({"site": sharing, "worker": sharing})
    begin(shop)
    assert not finish(shop) and sorted(shop.started[:2]) == ["site", "worker"]
