"""Visitors leave an ingress that cannot connect to instances, but only for a better one."""

from __future__ import annotations

import pytest

from argosy_core.rules.ingress.floating import Holding
from argosy_core.rules.reach.records import REACH
from kernel.sim import Faults, World

from ..half_dead import VISITORS_S
from ..ingress.edge import file
from .cloud import ADDRESS, Rented
from .test_records import A1, M1, NAME, hand_over


@pytest.fixture
def pair(monkeypatch):
    with World(1, Faults()) as world:
        site = Rented(world, monkeypatch, 1, 1)
        site.ask("unit.submit", files=[file("web", f"Port=http\nRoute={NAME},tls=none")])
        site.do("unit.start", "web")
        yield site


def test_the_address_and_the_records_leave_only_for_a_better_ingress(pair):
    pair.enable()
    hand_over(pair)
    for proxy in pair.proxies.values():
        proxy.can_connect = False
    pair.world.run(VISITORS_S)
    assert (pair.cloud.holder, pair.cloud.records[NAME]) == ("a1", (M1, A1))

    pair.proxies["m1"].can_connect = True
    pair.wait(lambda: (pair.cloud.holder, pair.cloud.records[NAME]) == ("m1", (M1,)), VISITORS_S)
    assert pair.ask("machine.show", machine="a1")["cannot"] == ["reach-instances"]

    pair.proxies["a1"].can_connect = True
    pair.wait(lambda: pair.cloud.records[NAME] == (M1, A1) and not pair.stored(REACH), VISITORS_S)
    assert pair.cloud.holder == "m1"


def test_keepalived_yields_to_a_better_ingress(pair):
    pair.proxies["a1"].announcer.holding = Holding("holding")
    pair.ask("ingress.enable", floating_addresses=[ADDRESS])
    pair.proxies["a1"].can_connect = False
    pair.wait(lambda: pair.proxies["a1"].announcer.share.yields, VISITORS_S)
    assert not pair.proxies["m1"].announcer.share.yields
