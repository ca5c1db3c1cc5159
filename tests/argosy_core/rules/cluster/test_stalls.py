"""Where the leader knocks."""

from __future__ import annotations

from argosy_core.rules.cluster.stalls import knock_addresses
from argosy_core.rules.records import MachineRecord


def knocked(**addresses: str) -> set[str]:
    machines = [MachineRecord(name, address, "", {}, "", name) for name, address in addresses.items()]
    return set(knock_addresses(machines, "leader")) - {"leader"}


def test_an_address_at_which_another_host_would_answer_is_left_out() -> None:
    """A dead machine would otherwise keep its units for two minutes."""
    private = {"behind_one_router": "192.168.0.2:7001", "behind_another": "192.168.0.2:7001"}
    unusable = {"local": "127.0.0.1:7001", "any": "0.0.0.0:7001", "any6": "[::]:7001"}
    found = knocked(leader="10.0.0.1:7001", plain="10.0.0.2:7001", named="m3.example:7001", **private, **unusable)
    assert found == {"plain", "named"}


def test_the_hosts_of_a_local_cluster_are_told_apart_by_their_ports() -> None:
    assert knocked(leader="127.0.0.1:7001", other="127.0.0.1:7002") == {"other"}
