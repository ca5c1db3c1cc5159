"""An instance on a stalled machine loses its traffic if it answers nothing, and another instance is there."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.ingress.outages.silence import SILENT_S
from argosy_core.rules.ingress.proxy import Traffic
from kernel.sim import Faults, World

from .edge import Edge
from .test_lost_instances import ROUTE, start


class Stalled(Edge):
    """The instance ``web`` runs on a1, whose host is paused."""

    def begin(self, has_other: bool) -> None:
        self.proxy = self.proxies["m1"]
        self.ask("ingress.enable")
        start(self, "web", "a1")
        self.wait(lambda: self.proxy.instances(ROUTE))
        (self.instance,) = self.proxy.instances(ROUTE)
        if has_other:
            start(self, "other", "m1")
        self.machine("a1").pause(20)
        self.count(10, 10)
        self.world.run(LEASE_S)

    def count(self, requests: int, responses: int) -> None:
        self.proxy.counted[ROUTE, self.instance] = Traffic(requests, responses)

    def has_traffic(self, after_s: float) -> bool:
        self.world.run(after_s)
        return self.instance in self.proxy.instances(ROUTE)


@pytest.fixture
def edge(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stalled]:
    with World(1, Faults()) as world:
        yield Stalled(world, monkeypatch, agents=1)


def test_it_gets_no_requests_until_the_stall_ends(edge: Stalled) -> None:
    edge.begin(has_other=True)
    edge.count(11, 10)
    assert not edge.has_traffic(SILENT_S + 1.1) and len(edge.proxy.instances(ROUTE)) == 1
    edge.proxy.counted.clear()  # HAProxy deletes a drained server
    assert not edge.has_traffic(5)
    assert edge.has_traffic(9)


def test_a_late_answer_brings_it_back(edge: Stalled) -> None:
    edge.begin(has_other=True)
    edge.count(11, 10)
    assert not edge.has_traffic(SILENT_S + 1.1)
    edge.count(11, 11)
    assert edge.has_traffic(1)


def test_it_keeps_its_traffic_without_requests_and_while_it_answers_some(edge: Stalled) -> None:
    edge.begin(has_other=True)
    assert edge.has_traffic(SILENT_S + 1.1)
    for turn in range(1, 5):
        edge.count(10 + 2 * turn, 10 + turn)
        assert edge.has_traffic(2)


def test_the_last_instance_keeps_its_traffic(edge: Stalled) -> None:
    edge.begin(has_other=False)
    edge.count(11, 10)
    assert edge.has_traffic(2 * SILENT_S)
