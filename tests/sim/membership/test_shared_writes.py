"""The writes of many agents share log entries."""

from __future__ import annotations

from statistics import median

import pytest

from actors.agent import writes
from argosy_core.rules.ingress.records import CONFIRMATIONS, SERVING, confirmation_key
from argosy_core.rules.network.records import MEMBERS
from argosy_core.rules.records import key_of
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..ingress.edge import Edge, file


def _entries_of_a_withdrawal(agents, seed, monkeypatch):
    """Stop an instance while every machine runs an ingress, and count the revisions that change confirmations."""
    with World(seed, Faults(delay_s_max=0.02)) as world, monkeypatch.context() as patch:
        patch.setattr(writes, "_GATHER_S_PER_AGENT", 0.01, raising=False)  # as with ten times as many agents
        edge = Edge(world, patch, agents=agents)
        edge.ask("ingress.enable")
        edge.ask("unit.submit", files=[file("shop", "Route=shop.test\nWithdrawDelay=1s")])
        edge.do("unit.start", "shop")
        edge.wait(lambda: all(proxy.instances("shop.test") for proxy in edge.proxies.values()))
        store = edge.machine("m1").host.raft.view.store
        start = store.revision + 1
        edge.do("unit.stop", "shop", no_block=True)
        edge.wait(lambda: len(edge.stored(CONFIRMATIONS)) == agents + 1, 1)
        assert edge.where("shop")
        edge.wait(lambda: not edge.where("shop") and not edge.stored(CONFIRMATIONS), 3)
        events = store.events_since(start)
        return sum(any(change.key.startswith(CONFIRMATIONS) for change in event.changes) for event in events)


def test_more_ingresses_add_no_log_entries_to_a_withdrawal(monkeypatch):
    """An unrelated write sends a waiting batch early, with any number of agents. So one seed decides nothing."""
    few, many = ([_entries_of_a_withdrawal(agents, seed, monkeypatch) for seed in range(1, 6)] for agents in (3, 12))
    assert median(many) <= median(few)
    assert max(few + many) <= 6


@pytest.mark.parametrize(
    "key_of_machine",
    [
        lambda machine: key_of(MEMBERS, "net", machine, "web.service"),
        lambda machine: confirmation_key("m1", "web.service", machine),
        lambda machine: key_of(SERVING, machine),
    ],
    ids=["member", "confirmation", "serving"],
)
def test_only_an_agents_own_records_share_an_entry(key_of_machine):
    command = commands.txn([], [commands.delete(key_of_machine("a1"))])
    assert writes.can_share("a1", command)
    assert not writes.can_share("a2", command)
