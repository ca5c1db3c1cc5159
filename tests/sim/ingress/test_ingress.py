"""The ingress actor on a voter and an agent: what it tells its proxy, and when it confirms."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.agent import rights
from actors.ingress.messages import INGRESS, KeepServing
from actors.local.lease import LEASE_S
from actors.machine import PrepareRestart
from actors.replica.messages import Propose
from argosy_core.rules.ingress.certificates.records import BUNDLES
from argosy_core.rules.ingress.records import (
    CONFIG,
    CONFIRMATIONS,
    ROUTES,
    SERVING,
    Confirmation,
    IngressConfig,
    confirmation_key,
)
from argosy_core.rules.network.port import NetworkState
from argosy_core.rules.records import ALIVE, key_of
from kernel.errors import BadRequest
from kernel.sim import Faults, World

from ..large import large_rules
from .edge import Edge, file


@pytest.fixture
def edge(monkeypatch: pytest.MonkeyPatch) -> Iterator[Edge]:
    """Two instances behind shop.test."""
    with World(1, Faults()) as world:
        made = Edge(world, monkeypatch, agents=1)
        assert [row["state"] for row in made.ask("ingress.enable")] == ["serving", "serving"]
        made.ask("unit.submit", files=[file("shop@", "Route=shop.test")])
        made.do("unit.start", "shop@1", "shop@2")
        made.wait(lambda: all(len(proxy.instances("shop.test")) == 2 for proxy in made.proxies.values()))
        for proxy in made.proxies.values():
            proxy.history.clear()
        yield made


def test_an_instance_is_stopped_once_no_ingress_has_a_request_for_it(edge: Edge) -> None:
    agent = edge.proxies["a1"]
    agent.busy = agent.instances("shop.test")
    edge.do("unit.stop", "shop@1", no_block=True)
    edge.world.run(5)
    assert edge.where("shop@1") and len(agent.instances("shop.test")) == 1
    assert [key.rpartition(b"/")[2] for key in edge.stored(CONFIRMATIONS)] == [b"m1"]
    agent.busy = frozenset()
    edge.wait(lambda: not edge.where("shop@1") and not edge.stored(CONFIRMATIONS), 2)


def test_a_proxy_that_cannot_be_changed_confirms_nothing_and_is_reported(edge: Edge) -> None:
    edge.proxies["a1"].error = "HAProxy does not answer"
    edge.do("unit.stop", "shop@1", no_block=True)
    edge.world.run(15)
    assert edge.where("shop@1")
    assert "HAProxy does not answer" in str([row["problems"] for row in edge.ask("machine.list")])
    edge.proxies["a1"].error = ""
    edge.wait(lambda: not edge.where("shop@1") and not any(row["problems"] for row in edge.ask("machine.list")), 2)


def test_a_machine_that_waits_for_its_subnet_is_not_called_failing(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        edge = Edge(world, monkeypatch)
        edge.fleet.add_networks()
        edge.machine("m1").crash(power=True)
        edge.machine("m1").start()
        world.run(3 * LEASE_S)
        edge.fleet.networks["m1"].state = NetworkState(True, reason="this machine waits for its subnet")
        assert [(row["state"], row["problem"]) for row in edge.ask("ingress.enable")] == [("serving", "")]


def test_the_listing_shows_what_the_proxies_reach(edge: Edge) -> None:
    (row,) = edge.ask("ingress.list")["routes"]
    assert (row["state"], row["instances"], row["ingresses"], row["problems"]) == ("serving", 2, ["a1", "m1"], [])
    edge.proxies["a1"].can_connect = False
    (row,) = edge.ask("ingress.list")["routes"]
    assert row["state"] == "unreachable" and row["problems"][0].startswith("a1 can connect to 0 of 2 instances")
    edge.machine("a1").crash(power=False)
    assert [row["state"] for row in edge.ask("ingress.list")["machines"]] == ["unknown", "serving"]


def test_a_rollout_that_renames_the_service_and_its_port_always_leaves_an_instance(edge: Edge) -> None:
    edge.ask("unit.update", files=[file("shop@", "Service=store\nPort=web\nRoute=shop.test,port=web")])
    edge.wait(lambda: edge.ask("unit.rollout", unit="shop@")["phase"] == "done")
    edge.wait(lambda: edge.routes() == {"shop.test": "store"})
    for proxy in edge.proxies.values():
        assert {servers["shop.test"] for servers in proxy.history} == {1, 2}


def test_a_host_that_starts_without_a_quorum_leaves_its_proxy_alone(edge: Edge) -> None:
    for name in ("m1", "a1"):
        edge.machine(name).crash(power=False)
    edge.machine("a1").start()
    edge.world.run(3 * LEASE_S)
    assert not edge.proxies["a1"].history
    edge.machine("m1").start()
    edge.wait(lambda: edge.proxies["a1"].history)


def test_a_machine_serves_throughout_a_planned_restart_of_its_host(edge: Edge) -> None:
    agent = edge.machine("a1")
    for ref, message in ((agent.host.machine, PrepareRestart()), (agent.host.system.find(INGRESS), KeepServing())):
        answer = ref.ask(message, block=False)
        assert edge.world.run_until(lambda answer=answer: answer.done, 2)
    agent.crash(power=False)
    edge.do("unit.restart", next(unit for unit in ("shop@1", "shop@2") if edge.where(unit) == "m1"), no_block=True)
    starts = edge.fleet.books.starts
    edge.world.run(3 * LEASE_S)
    assert edge.fleet.books.starts == starts
    agent.start()
    edge.wait(lambda: edge.fleet.books.starts > starts, 5)
    edge.wait(lambda: edge.stored(SERVING)[SERVING + b"a1"].lease == edge.stored(ALIVE)[key_of(ALIVE, "a1")].lease, 1)


def test_restarted_actors_go_on_and_an_idle_ingress_writes_nothing(edge: Edge) -> None:
    for path in ("m1/ingress", "m1/routes", "a1/ingress"):
        edge.ask("actor.kill", path=path)
    edge.ask("unit.submit", files=[file("blog", "Route=blog.test")])
    edge.do("unit.start", "blog")
    edge.wait(lambda: all(proxy.instances("blog.test") for proxy in edge.proxies.values()))
    edge.world.run(2)
    store = edge.machine("m1").host.raft.view.store
    revision = store.revision
    edge.world.run(20)
    assert store.revision == revision


def test_an_agent_writes_and_reads_for_an_ingress_only_while_it_has_one(edge: Edge) -> None:
    store, lease = edge.machine("m1").host.raft.view.store, edge.stored(ALIVE)[key_of(ALIVE, "a1")].lease
    home, value = edge.where("shop@1"), Confirmation(1).dump()

    def is_accepted(*command: Any) -> bool:
        answer = edge.machine("a1").host.raft.ask(Propose(list(command)), block=False)
        edge.wait(lambda: answer.done)
        return answer.error is None

    own = confirmation_key(home, "shop@1.service", "a1")
    assert is_accepted("put", own, value, lease) and is_accepted("delete", own)
    assert rights.uses_secret(store, "a1", f"{BUNDLES}shop.test")
    for command in (
        ("put", own, value),
        ("put", own, b"[]", lease),
        ("put", confirmation_key(home, "shop@1.service", "m1"), value, lease),
        ("put", confirmation_key(home, "none.service", "a1"), value, lease),
        ("put", ROUTES + b"shop.test", b'{"service":"a1"}', lease),
        ("delete", SERVING + b"m1"),
    ):
        assert not is_accepted(*command), command

    with pytest.raises(BadRequest, match="no machine that takes units has the metadata edge=yes"):
        edge.ask("ingress.enable", machine_metadata=["edge=yes"])
    edge.ask("machine.metadata", machine="m1", metadata={"edge": "yes"})
    edge.world.run(1)
    assert [row["machine"] for row in edge.ask("ingress.enable", machine_metadata=["edge=yes"])] == ["m1"]
    edge.wait(lambda: list(edge.stored(SERVING)) == [SERVING + b"m1"] and not edge.proxies["a1"].is_set_up())
    assert not is_accepted("put", SERVING + b"a1", b"", lease)
    assert not rights.uses_secret(store, "a1", f"{BUNDLES}shop.test")


def test_a_host_that_was_down_when_the_ingress_was_disabled_deletes_the_keys(edge: Edge) -> None:
    edge.do("unit.stop", "shop@1", "shop@2")
    edge.machine("a1").crash(power=False)
    edge.world.run(2 * LEASE_S)
    edge.send("ingress.disable")
    edge.wait(lambda: not edge.stored(CONFIG))
    edge.world.run(2)
    edge.proxies["a1"].has_exited = True
    edge.machine("a1").start()
    edge.wait(lambda: not edge.proxies["a1"].is_set_up(), 20)


def test_the_listing_names_a_proxy_that_is_out_of_date(edge: Edge) -> None:
    edge.proxies["a1"].error = "HAProxy refuses"
    edge.ask("unit.submit", files=[file("blog", "Route=blog.test")])
    edge.do("unit.start", "blog")
    edge.world.run(15)
    listing = edge.ask("ingress.list")
    assert "HAProxy refuses" in listing["machines"][0]["problem"]
    assert [row["problems"] for row in listing["routes"]] == [["HAProxy does not have it yet on a1"], []]


def test_the_listing_names_a_route_that_asks_for_acme_in_vain(edge: Edge) -> None:
    edge.ask("unit.submit", files=[file("blog", "Route=blog.test,tls=acme")])
    edge.world.run(1)
    assert "argosy ingress enable --acme URL" in str(edge.ask("ingress.list")["routes"][0]["problems"])


def test_the_authority_of_one_acme_server_is_not_kept_for_another(edge: Edge) -> None:
    pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    edge.ask("ingress.enable", acme="https://private.test/one", acme_authority=pem, acme_email="ops@example.test")
    for url, kept in (("https://private.test/two", pem), ("https://public.test/", "")):
        edge.ask("ingress.enable", acme=url)
        config = IngressConfig.load(edge.stored(CONFIG)[CONFIG].value)
        assert (config.acme_authority, config.acme_email) == (kept, "ops@example.test")


def test_instances_share_their_checks_once_the_fleet_is_large(edge: Edge) -> None:
    assert not any(proxy.wanted.shares_checks for proxy in edge.proxies.values())
    with large_rules(2):
        edge.fleet._admit("a2")
        edge.wait(lambda: all(proxy.wanted.shares_checks for proxy in edge.proxies.values()))


def test_a_large_fleet_deletes_confirmations_later_and_does_not_count_them_again(edge: Edge) -> None:
    agent = edge.proxies["a1"]
    with large_rules():
        edge.wait(lambda: agent.wanted.shares_checks)
        edge.do("unit.restart", "shop@1")
        edge.wait(lambda: len(agent.instances("shop.test")) == 2)
        agent.busy = agent.instances("shop.test")
        edge.do("unit.stop", "shop@1", no_block=True)
        edge.world.run(5)
        assert edge.where("shop@1") and any(key.endswith(b"/a1") for key in edge.stored(CONFIRMATIONS))
        agent.busy = frozenset()
        edge.wait(lambda: not edge.where("shop@1"), 2)
        edge.wait(lambda: not edge.stored(CONFIRMATIONS), 35)
