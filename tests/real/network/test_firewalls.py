"""What is noticed of real firewall rules, in a network namespace without a host or an engine."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from cli.doctor import entrances
from runners.network.engine_rules import LOST, UNSUPPORTED, EngineRules
from runners.network.programs import run_program

from ..namespaces import Apart, Network, missing

_MISSING = missing()
pytestmark = [pytest.mark.thorough, pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]


@pytest.fixture
def address(tmp_path: Path) -> Iterator[str]:
    """The test runs on a machine with this address."""
    network = Network(["op"], "10.0.0")
    try:
        network.open()
        with Apart(tmp_path, network).as_operator():
            assert os.path.samefile("/proc/thread-self/ns/net", f"/run/netns/{network.space('op')}")
            yield network.addresses["op"]
    finally:
        network.close()


@pytest.mark.usefixtures("address")
def test_a_flush_is_a_problem_until_the_engine_restarts(tmp_path: Path) -> None:
    def problem(has_peers: bool = True) -> str:
        return EngineRules(tmp_path / "mark", pid_file).problem(has_peers)

    (pid_file := tmp_path / "docker.pid").touch()
    assert problem() == "", "an engine that makes no rules"
    run_program(["iptables", "-t", "nat", "-N", "DOCKER"])
    assert problem() == ""
    run_program(["nft", "flush ruleset"])
    assert problem() == LOST
    os.utime(pid_file, (1, 1))
    assert problem() == ""
    run_program(["nft", "add table ip docker-bridges"])
    assert (problem(has_peers=False), problem()) == ("", UNSUPPORTED)


def test_a_dropped_port_of_the_ingress_is_named(address: str) -> None:
    rows = [{"machine": "alpha", "transport": f"{address}:7001", "ports": [80, 443]}]
    session = Mock(try_call=lambda _: rows, reached_at=dict)
    with socket.create_server((address, 80)), socket.create_server((address, 443)):
        assert entrances.warnings(session) == []
        run_program(["iptables", "-A", "INPUT", "-p", "tcp", "--dport", "443", "-j", "DROP"])
        (line,) = entrances.warnings(session)
    assert "alpha" in line and line.endswith(": ufw allow 443/tcp")
