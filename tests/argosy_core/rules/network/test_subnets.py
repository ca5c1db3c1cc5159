"""Address ranges, the allocation of subnets, and how a check names the broken step."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Any

import pytest
from msgspec.structs import replace

from argosy_core.rules.network.check import TARGETS_MAX, Observation, Result, Step, diagnose, pairs
from argosy_core.rules.network.ranges import DEFAULT_RANGES, Route, check_config, collision, default_configs, subnets_of
from argosy_core.rules.network.records import Mode, NetworkConfig, PeerRecord, SubnetRecord
from argosy_core.rules.network.subnets import allocate, load_peer, refusal
from kernel.errors import BadRequest

from ....sim.ports.network import simulated_peer

CONFIG = NetworkConfig(Mode.WIREGUARD, *DEFAULT_RANGES[0])


def settle(config: NetworkConfig, peers: dict[str, PeerRecord], given: dict[str, SubnetRecord]) -> dict[str, str]:
    """Apply all changes to ``given``; the subnet of each machine."""
    while changes := allocate(config, peers, given, 1000):
        for machine, record in changes.items():
            if record is None:
                del given[machine]
            else:
                given[machine] = record
    return {machine: record.subnet for machine, record in given.items()}


@pytest.mark.parametrize("ranges", DEFAULT_RANGES)
def test_default_ranges_are_valid_and_hold_5000_machines(ranges: tuple[str, str]) -> None:
    """That is 5,000, or 256 for the last resort: no larger block is left outside Tailscale's."""
    check_config(NetworkConfig(Mode.WIREGUARD, *ranges))
    assert len(subnets_of(ranges[0])) >= (256 if ranges == DEFAULT_RANGES[-1] else 5000)


@pytest.mark.parametrize(("containers", "services"), DEFAULT_RANGES[:-1])
def test_a_default_range_can_be_widened_for_5000_machines_with_three_subnets(containers: str, services: str) -> None:
    wider = IPv4Network(containers).supernet()
    check_config(NetworkConfig(Mode.WIREGUARD, str(wider), services))
    assert subnets_of(str(wider)) == tuple(map(str, wider.subnets(new_prefix=24)))
    assert len(subnets_of(str(wider))) >= 3 * 5000


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"container_range": "10.128.0.1/11"}, "not the first address"),
        ({"container_range": "10.32.0.0/10"}, "not the first address.*like 10.0.0.0/10"),
        ({"container_range": "10.128.0.0/255.224.0.0"}, "not the first address"),
        ({"container_range": "10.0.0.0/8 } flush ruleset"}, "not the first address"),
        ({"container_range": "fd00::/48"}, "IPv4"),
        ({"container_range": "8.0.0.0/8"}, "would hide addresses of the internet"),
        ({"container_range": "10.1.2.0/24"}, "too small"),
        ({"service_range": "10.130.0.0/16"}, "overlaps the service range"),
        ({"service_range": ""}, "--service-range"),
        ({"port": 0}, "--port"),
        ({"mtu": 9000}, "--mtu"),
    ],
)
def test_invalid_settings_are_named(change: dict[str, Any], complaint: str) -> None:
    with pytest.raises(BadRequest, match=complaint):
        check_config(replace(CONFIG, **change))


def test_a_collision_names_the_route_but_halves_of_a_default_route_are_none() -> None:
    assert collision(CONFIG, [Route("0.0.0.0/1", "tun0"), Route("10.0.0.0/16", "eth0")]) == ""
    assert "container range 10.128.0.0/11 overlaps the route to 10.0.0.0/8 on eth1" in collision(
        CONFIG, [Route("10.0.0.0/8", "eth1")]
    )
    assert "--service-range" in collision(CONFIG, [Route("10.193.3.4", "eth0")])


def test_defaults_avoid_the_regions_of_a_cloud() -> None:
    assert default_configs(["10.0.0.1", "alpha.test", "fd00::1"])[0] == CONFIG
    assert default_configs(["10.0.0.1", "10.182.0.2"])[0].container_range == "10.32.0.0/11"


def test_5000_machines_get_distinct_subnets_and_keep_them() -> None:
    peers, given = {f"m{n}": simulated_peer(n + 1) for n in range(5000)}, {}
    before = settle(CONFIG, peers, given)
    assert len(set(before.values())) == 5000
    peers["m7"] = simulated_peer(6000)  # another address and key
    assert settle(replace(CONFIG, container_range="10.128.0.0/10"), peers, given) == before
    assert given["m7"].public_key == peers["m7"].public_key


def test_a_full_range_is_named_and_a_released_subnet_is_reused() -> None:
    config = replace(CONFIG, container_range="10.128.0.0/23")
    peers, given = {name: simulated_peer(n) for n, name in enumerate("abc", 1)}, {}
    assert settle(config, peers, given) == {"a": "10.128.0.0/24", "b": "10.128.1.0/24"}
    assert "all 2 subnets" in refusal(config, "c", peers["c"], given)
    del peers["a"]
    assert settle(config, peers, given) == {"c": "10.128.0.0/24", "b": "10.128.1.0/24"}


def test_a_machine_cannot_take_the_key_of_another() -> None:
    peers, given = {"b": simulated_peer(1), "a": simulated_peer(2)}, {}
    settle(CONFIG, peers, given)
    honest = dict(given)
    peers["a"] = peers["c"] = replace(peers["a"], public_key=peers["b"].public_key)
    settle(CONFIG, peers, given)
    assert given == honest
    assert "same key" in refusal(CONFIG, "a", peers["a"], given)


@pytest.mark.parametrize(
    "peer",
    [
        *(
            replace(simulated_peer(1), address=address)
            for address in ("host", "127.0.0.1", "::", "224.0.0.1", "10.128.9.9", "fd00::1%x\nlink del eth0", "FD00::1")
        ),
        *(
            replace(simulated_peer(1), public_key=key)
            for key in ("", "A" * 43 + "=", "B" * 43 + "=", "1" * 42 + "A=\n[Peer]")
        ),
        load_peer(b"\xff"),
    ],
)
def test_what_an_agent_invents_reaches_no_other_machine(peer: PeerRecord) -> None:
    assert allocate(CONFIG, {"a": peer}, {}, 10) == {}
    assert refusal(CONFIG, "a", peer, {})


def test_each_machine_tests_and_is_tested_by_a_bounded_number() -> None:
    assert pairs(["a", "b", "c"]) == {"a": ["b", "c"], "b": ["c", "a"], "c": ["a", "b"]}
    targets = pairs([f"m{n}" for n in range(50)])
    assert {len(peers) for peers in targets.values()} == {TARGETS_MAX}
    assert sum("m0" in peers for peers in targets.values()) == TARGETS_MAX


@pytest.mark.parametrize(
    ("change", "last", "detail"),
    [
        ({}, (Step.MTU, Result.OK), "1420"),
        ({"answers_ping": False, "host_connects": False}, (Step.HANDSHAKE, Result.FAILED), "UDP port 7002"),
        ({"host_connects": False, "probe_connects": None}, (Step.FIREWALL, Result.FAILED), "the peer's firewall"),
        ({"probe_connects": False}, (Step.FIREWALL, Result.FAILED), "its firewall"),
        ({"largest": 1200}, (Step.MTU, Result.FAILED), "--mtu 1200"),
        ({"answers_ping": False, "largest": 0}, (Step.MTU, Result.SKIPPED), "ping"),
    ],
)
def test_a_diagnosis_ends_at_the_broken_step(change: dict[str, Any], last: tuple[Step, Result], detail: str) -> None:
    seen = replace(Observation("192.0.2.1", True, True, True, True, 1420, 1420), **change)
    *before, found = diagnose(CONFIG, "b", seen)
    assert {finding.result for finding in before} <= {Result.OK}
    assert (found.step, found.result) == last
    assert detail in found.detail
