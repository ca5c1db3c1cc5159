"""The rules for broken paths, and for keepalives."""

from __future__ import annotations

from itertools import permutations

import pytest

from argosy_core.rules.machine_verdict import MachineVerdict
from argosy_core.rules.network.keepalives import kept_open
from argosy_core.rules.network.records import SubnetRecord
from argosy_core.rules.reach.ingresses import Ingresses, yielding
from argosy_core.rules.reach.records import Reach
from argosy_core.rules.reach.tunnels import GROUP_MAX, Tunnels, worse_ends
from argosy_core.rules.reach.voters import better_leaders
from argosy_core.rules.steering.dns import listed
from argosy_core.rules.steering.election import Candidate, choose
from argosy_core.rules.steering.records import Holder


@pytest.mark.parametrize(
    ("unheard", "expected"),
    [
        ({"a": "c", "b": ""}, "b"),
        ({"a": "c", "b": "c"}, ""),
        ({"a": "de", "b": "e", "c": "de"}, "b"),
        ({"a": "d", "b": "c", "c": "b"}, ""),
        ({"b": ""}, ""),
    ],
)
def test_a_better_leader_reaches_all_that_anybody_does(unheard: dict[str, str], expected: str) -> None:
    assert better_leaders("a", {voter: set(members) for voter, members in unheard.items()}) == set(expected)


def test_a_large_cluster_is_polled_in_groups_and_a_one_way_fault_is_found() -> None:
    machines = [f"m{number:03}" for number in range(100)]
    tunnels = Tunnels()
    for poll in range(1, 50):
        groups = tunnels.next_groups(machines, lambda machine: True)
        assert sum(map(len, groups)) <= 2 * GROUP_MAX
        ends = [pair for group in groups for pair in permutations(group, 2)]
        tunnels.observe(groups, {pair: 7 if pair[0] == "m099" else poll for pair in ends})
    assert worse_ends(tunnels.broken()) == {"m099"}


def test_an_ingress_with_more_but_other_routes_is_not_better() -> None:
    routes = {"a": {"blog"}, "b": {"shop", "wiki"}, "c": {"blog", "shop"}}
    ingresses = Ingresses()
    for _ in range(3):
        assert not ingresses.better()
        ingresses.observe(routes, routes)
    assert ingresses.better() == {"a": ["c"]}
    assert yielding("abc", ingresses.better()) == set()
    assert yielding("ac", ingresses.better()) == {"a"}


def test_visitors_go_only_to_the_better_ingress() -> None:
    able = {name: Candidate(name, False, {}) for name in "abc"}
    able["a"] = able["a"]._replace(verdict=MachineVerdict(reach=Reach(better_ingresses=("c",))))
    holder = Holder("a", "a")
    assert choose(holder, able) == "c"
    assert choose(holder, able, avoided=["c"]) == "a"
    assert choose(holder, able | {"c": able["c"]._replace(is_leaving=True)}) == "a"
    assert listed(able, {"c": ["203.0.113.3"]}) == ["b", "c"]
    assert listed(able, {"c": ["192.168.1.3"]}) == ["a", "b", "c"]


def test_in_a_large_cluster_only_private_machines_send_keepalives_to_public_ones() -> None:
    peers = [SubnetRecord(f"10.128.{number}.0/24", f"10.0.0.{number}") for number in range(1, 40)]
    peers.append(SubnetRecord("10.128.99.0/24", "203.0.113.1"))
    assert kept_open("192.168.1.2", peers) == {"10.128.99.0/24"}
    assert kept_open("203.0.113.2", peers) == set()
    assert len(kept_open("203.0.113.2", peers[:3])) == 3
