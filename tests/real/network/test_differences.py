"""Differences leave the real nftables as a full reload would, and real packets find no gap after any of them."""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from contextlib import closing, suppress
from itertools import pairwise, permutations
from unittest import mock

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from argosy.drivers.network import firewall, sealed_namespace
from argosy_core.rules.network import isolation, seal, translation
from argosy_core.rules.network.differences import Stamp
from argosy_core.rules.network.names_table import Instance, Service, ServicePort
from argosy_core.rules.network.port import NetworkError

from ...sim.seeds import repeats
from ...waiting import PATIENCE_S
from .packets import CONFIG, GATEWAY, SUBNET, Router, nft, routing
from .site import missing

_MISSING = missing()
pytestmark = [
    pytest.mark.soak,
    pytest.mark.skipif(bool(_MISSING), reason=_MISSING),
    pytest.mark.slow("It checks what the simulator replaces, and needs no cluster."),
]
FEW = settings(max_examples=repeats(8, 100), deadline=None)

MEMBERS = [f"10.128.{machine}.{host}" for machine in range(3) for host in (2, 4)]
OUTSIDE = "10.1.1.1"
VIRTUAL = ["10.160.0.1", "10.160.0.2"]
SOME = st.sets(st.sampled_from(MEMBERS)).map(sorted)


@FEW
@given(st.lists(st.tuples(st.dictionaries(st.sampled_from("abcd"), SOME), SOME), min_size=4, max_size=8))
@example([({"a": MEMBERS[:3]}, MEMBERS[:1]), ({"b": MEMBERS[2:]}, []), ({"a": MEMBERS[:2], "b": MEMBERS[3:]}, [])])
def test_networks_are_isolated_after_every_step(steps) -> None:
    packets = [(source, destination, 80) for source, destination in permutations([*MEMBERS, OUTSIDE], 2)]
    table = isolation.IsolationTable(CONFIG, GATEWAY)
    with routing() as router:
        for networks, internal in steps:
            nft(table.script(networks, internal))
            allowed = {(*pair, 80) for members in networks.values() for pair in permutations(members, 2)}
            allowed |= {(member, OUTSIDE, 80) for member in MEMBERS if member not in internal}
            assert set(router.forward(packets)) == allowed
        assert nft("list ruleset").count("set network") == len(networks)
        nft(isolation.rules(CONFIG, GATEWAY, networks.values(), internal))
        assert set(router.forward(packets)) == allowed


def test_a_difference_is_refused_by_a_restored_ruleset() -> None:
    table = isolation.IsolationTable(CONFIG, GATEWAY)
    with routing():
        nft(table.script({"a": MEMBERS[:2]}, []))
        saved = nft("list ruleset")
        nft(table.script({"a": MEMBERS[:1]}, []))
        nft(f"flush ruleset\n{saved}")
        with pytest.raises(NetworkError):
            nft(table.script({"a": [MEMBERS[0], MEMBERS[2]]}, []))
        assert nft("list ruleset") == saved


def service_of(address: str, instances: str) -> Service:
    """Each word is the number of a member, with ``w`` if withdrawn, ``p`` for a process, or ``o`` for another port."""
    return Service(
        address,
        tuple(
            Instance(
                "m",
                MEMBERS[int(word[0])],
                (ServicePort("", "udp", 80, 81 if "o" in word else 8080),),
                "p" not in word,
                "w" in word,
            )
            for word in instances.split()
        ),
    )


def shares(router: Router, services: dict[str, Service]) -> list[Counter]:
    """Return where two rounds of connections to each virtual address and port arrive."""
    found = []
    for address in VIRTUAL:
        serving = services.get(address, Service()).serving
        for port, count in ((80, len(serving)), (99, sum(one.has_own_address for one in serving))):
            found.append(Counter(router.forward([("10.128.0.100", address, port)] * (2 * count or 1))))
            assert found[-1].total() == 2 * count
    return found


WORDS = st.builds("{}{}".format, st.integers(0, 5), st.sampled_from([""] * 16 + ["w", "w", "p", "o"]))
INSTANCES = st.lists(WORDS, unique_by=lambda word: word[0]).map(" ".join)
HISTORY = ["0 1", "0 1 2 3", "0 1w 2 3", "0 2 4 5", "4 5", "0o 1o 2o", "0o 1 2", "0p 1p 2p", "1p", "", "0 1 2"]


@FEW
@given(st.lists(st.dictionaries(st.sampled_from(VIRTUAL), INSTANCES), min_size=4, max_size=8))
@example([*({VIRTUAL[0]: instances} for instances in HISTORY), {}])
def test_connections_are_shared_as_after_a_full_reload(steps) -> None:
    states = [{address: service_of(address, instances) for address, instances in step.items()} for step in steps]
    expected = []
    with routing() as router:
        for services in states:
            nft(translation.whole_table(SUBNET, CONFIG.service_range, services.values()))
            expected.append(shares(router, services))
    pools: dict[str, translation.Pool] = {}
    stamp = Stamp(f"ip {translation.TABLE}")
    with routing() as router, mock.patch.object(translation, "POOLED_FROM", 3):
        nft(stamp.add_to(translation.whole_table(SUBNET, CONFIG.service_range, states[0].values(), pools)))
        for before, after, wanted in zip(states[:-1], states[1:], expected[1:], strict=True):
            nft(stamp.add_to(translation.changes(before, after, pools)))
            assert shares(router, after) == wanted
        assert nft("list ruleset").count("map service-") == len(pools)


def test_a_table_with_a_pool_can_be_restored_and_is_missed_when_flushed(monkeypatch: pytest.MonkeyPatch) -> None:
    """An administrator's saved ruleset is one transaction, so a rule that nft cannot read back would void it all."""
    monkeypatch.setattr(translation, "POOLED_FROM", 3)
    services = {VIRTUAL[0]: service_of(VIRTUAL[0], "0 1 2")}
    with routing() as router:
        nft(translation.whole_table(SUBNET, CONFIG.service_range, services.values(), {}))
        expected = shares(router, services)
        nft(f"flush ruleset\n{nft('list ruleset')}")
        assert shares(router, services) == expected
        assert not firewall.lost_tables({translation.TABLE})
        nft(f"flush table ip {translation.TABLE}")
        assert firewall.lost_tables({translation.TABLE})


def reachable() -> set[str]:
    """Return the addresses to which the seal of this namespace lets a packet leave."""
    found = set()
    for address in (*MEMBERS, *VIRTUAL, OUTSIDE):
        with socket.socket(type=socket.SOCK_DGRAM) as sender, suppress(PermissionError):
            sender.sendto(b"", (address, 80))
            found.add(address)
    return found


async def change_peers(steps: list[frozenset[str]], damage: str = "") -> None:
    with closing(sealed_namespace.SealedNamespace("10.128.0.100", lambda line: None)) as namespace:
        namespace.allow(steps[0])
        await namespace.open(lambda: True, seal.rules("10.128.0.100", CONFIG.container_range, CONFIG.service_range))
        assert reachable() == steps[0]
        nft(damage)
        for before, after in pairwise(steps):
            namespace.allow(after)
            async with asyncio.timeout(PATIENCE_S):
                while (found := reachable()) != after:
                    assert found <= before | after
                    assert damage or found >= before & after
                    await asyncio.sleep(0.002)


@FEW
@given(st.lists(st.frozensets(st.sampled_from(MEMBERS + VIRTUAL)), min_size=4, max_size=8))
def test_a_seal_holds_while_its_peers_change(steps) -> None:
    with routing():
        asyncio.run(change_peers(steps))
        nft(seal.peer_rules(steps[-1]))
        assert reachable() == steps[-1]


def test_a_seal_replaces_all_peers_after_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sealed_namespace, "_RETRY_S", 0.0)
    with routing():
        asyncio.run(change_peers([frozenset(MEMBERS[:3]), frozenset(MEMBERS[1:])], seal.peer_rules(())))
