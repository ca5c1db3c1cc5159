"""The floating address and the DNS records of a cluster whose id has changed in a recovery."""

from __future__ import annotations

import pytest

from actors.ingress.inheritance import inherit, reclaim
from actors.replica.messages import Propose
from argosy.host.host_actors import Environment
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from argosy_core.rules.notify.heartbeat import HEARTBEAT, Heartbeat
from argosy_core.rules.steering.records import ELECTION, Election
from argosy_core.store import commands
from argosy_core.store.store import Store
from kernel.sim import Faults, World

from .. import fleet as simulated
from .cloud import TOKEN, Rented, address_of


@pytest.fixture
def pair(monkeypatch):
    with World(1, Faults()) as world:
        yield Rented(world, monkeypatch, 1, 1)


def test_the_heartbeat_and_the_dns_challenges_are_passed_on_too():
    store = Store()
    store.apply(0, commands.put(HEARTBEAT, Heartbeat("old").dump()))
    store.apply(0, commands.put(CONFIG, IngressConfig(acme_dns_cluster="old").dump()))
    assert inherit(store, ["another"], "new") == ([], [])
    store.apply(0, commands.txn(*inherit(store, ["old"], "new")))
    assert Heartbeat.load(store.live[HEARTBEAT].value).cluster == "new"
    assert IngressConfig.load(store.live[CONFIG].value).acme_dns_cluster == "new"


@pytest.mark.parametrize(("before", "after"), [("a1", "m1"), ("outsider", "outsider")])
def test_the_confirmation_takes_them_from_a_lost_machine_but_not_from_a_stranger(pair, monkeypatch, before, after):
    pair.enable()
    pair.ask("ingress.dns.enable", names=["a.test"], zones=["test"], provider="rfc2136", credentials=TOKEN)
    pair.wait(lambda: len(pair.cloud.records["a.test"]) == 2)
    monkeypatch.setattr(simulated, "Environment", lambda _, *rest: Environment("recovered", *rest))
    for name in ("m1", "a1"):
        pair.machine(name).crash()
    pair.cloud.holder = before
    pair.machine("m1").start()
    pair.world.run(60)
    pair.ask("machine.remove", machine="a1")
    assert (pair.cloud.holder, len(pair.cloud.records["a.test"])) == (before, 2)

    raft = pair.machine("m1").host.raft
    store = raft.view.store
    assert inherit(store, ["another"], "recovered") == ([], [])
    old = Election.load(store.live[ELECTION].value).cluster
    raft.ask(Propose(commands.txn(*inherit(store, [old], "recovered"))), block=False)
    pair.world.run(60)
    assert (pair.cloud.holder, len(pair.cloud.records["a.test"])) == (after, 1)


@pytest.mark.parametrize(("claimant", "holder"), [("a1", "m1"), ("outsider", "outsider")])
def test_what_a_lost_machine_claims_is_taken_back_once_it_is_heard(pair, monkeypatch, claimant, holder):
    pair.enable()
    pair.ask("ingress.dns.enable", names=["a.test"], zones=["test"], provider="rfc2136", credentials=TOKEN)
    pair.wait(lambda: len(pair.cloud.records["a.test"]) == 2)
    monkeypatch.setattr(simulated, "Environment", lambda _, *rest: Environment("recovered", *rest))
    for name in ("m1", "a1"):
        pair.machine(name).crash()
    pair.machine("m1").start()
    pair.world.run(60)
    pair.ask("machine.remove", machine="a1")
    raft = pair.machine("m1").host.raft
    store = raft.view.store
    old = Election.load(store.live[ELECTION].value).cluster
    assert reclaim(store, ["a1"], "recovered") == ([], [])
    raft.ask(Propose(commands.txn(*inherit(store, [old], "recovered"))), block=False)
    pair.world.run(200)

    pair.cloud.holder = claimant
    pair.cloud.records["a.test"] = (address_of("a1"),)
    pair.world.run(30)
    assert (pair.cloud.holder, pair.cloud.records["a.test"]) == (claimant, (address_of("a1"),))
    raft.ask(Propose(commands.txn(*reclaim(store, ["a1"], "recovered"))), block=False)
    pair.world.run(10)
    assert (pair.cloud.holder, pair.cloud.records["a.test"]) == (holder, (address_of("m1"),))
