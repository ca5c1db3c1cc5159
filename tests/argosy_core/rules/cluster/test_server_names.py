"""The names in the certificate of a machine's HTTP and gRPC ports."""

from __future__ import annotations

from argosy_core.rules.cluster.server_names import NAMES_MAX, of_agent, problems
from argosy_core.rules.records import AgentRecord

VOTERS = [("v1", "10.0.0.1:7001", "http://127.0.0.1:4001,https://Store.test:2379"), ("v2", "[fd00::2]:7001", "")]


def test_an_agent_gets_the_name_and_address_that_it_joined_with() -> None:
    wanted = ["a1", "10.0.0.9", "localhost", "::1", "10.0.0.8", "other.test"]
    assert of_agent(wanted, AgentRecord("a1", "10.0.0.9:7001"), VOTERS) == wanted[:4]


def test_an_agent_that_joined_with_those_of_a_voter_gets_neither() -> None:
    assert of_agent(["store.test.", "fd00:0::2"], AgentRecord("store.test", "[fd00:0::2]:7001"), VOTERS) == []
    assert of_agent(["V1", "::ffff:10.0.0.1"], AgentRecord("V1", "[::ffff:10.0.0.1]:7001"), VOTERS) == []


def test_only_addresses_and_plain_host_names_are_signed() -> None:
    assert problems(["a.test", "A-1", "10.0.0.1", "fd00::1"]) == []
    bad = ["", "*.test", "a b", "a..b", "é.test", "a\n", "fe80::1%eth0", "a." * 200]
    assert len(problems(bad)) == len(bad)
    assert "names_max" in problems(["a"] * (NAMES_MAX + 1))[0]
