"""The further subnets of a machine: who gets which, their addresses, and the kernel's limits."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from argosy.drivers.network.kernel_limits import LEAST, make_room
from argosy_core.rules.network import attachments
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.records import Mode, NetworkConfig, SubnetRecord
from argosy_core.rules.network.subnets import allocate, extend, most_subnets, refusal

from ....sim.ports.network import simulated_peer

WIDE = NetworkConfig(Mode.WIREGUARD, "10.128.0.0/11", "10.160.0.0/16")
NARROW = replace(WIDE, container_range="10.128.0.0/22")
GIVEN = {"a": SubnetRecord("10.128.0.0/24"), "b": SubnetRecord("10.128.1.0/24")}


def test_a_machine_gets_addresses_for_500_containers_and_their_replacements() -> None:
    record = extend(WIDE, {"a": 1_000_000}, GIVEN, 10)["a"]
    taken = set[str]()
    last = ""
    for _ in range(1_008):
        last = attachments.next_address(record.subnet, True, taken, last, record.further)
        taken.add(last)
    assert {int(address.rpartition(".")[2]) for address in taken} == set(range(2, 254, 2))
    with pytest.raises(NetworkError, match=r"addresses_max.* 1008 "):
        attachments.next_address(record.subnet, True, taken, last, record.further)


def test_no_subnet_has_two_holders() -> None:
    given = GIVEN | extend(NARROW, {"a": 2, "b": 3}, GIVEN, 10)
    assert [record.further for record in given.values()] == [("10.128.3.0/24",), ("10.128.2.0/24",)]
    assert extend(NARROW, {"a": 0, "b": 3}, given, 10) == {}
    assert most_subnets(NARROW, given["a"], given.values()) == 2
    peers = {name: simulated_peer(number) for number, name in enumerate("abc")}
    changes = allocate(NARROW, peers, given, 10)
    assert {name: record.subnets for name, record in changes.items()} == {name: given[name].subnets for name in "ab"}
    assert "subnets_max" in refusal(NARROW, "c", peers["c"], given)


def test_a_subnet_that_an_older_leader_has_given_away_is_dropped() -> None:
    given = {"a": SubnetRecord("10.128.0.0/24", further=("10.128.1.0/24",)), "b": GIVEN["b"]}
    assert extend(NARROW, {}, given, 10) == {"a": GIVEN["a"]}


def test_the_limits_of_a_kernel_are_only_raised(tmp_path: Path) -> None:
    low, high, last = (tmp_path / name for name in LEAST)
    for path, value in ((low, "512\n"), (high, "9999999\n")):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(value)
    make_room(tmp_path)
    assert low.read_text() == "512\n", "the host does not own this kernel"
    last.parent.mkdir(parents=True)
    last.write_text("128\n")
    make_room(tmp_path)
    assert [int(path.read_text()) for path in (low, high, last)] == [32_768, 9_999_999, 8_192]
