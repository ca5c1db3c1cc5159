"""What is noticed of real firewall rules, in a network namespace without a host or an engine."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from argosy.cli import reach
from argosy.cli.doctor import entrances
from argosy.cli.provision import addition
from argosy.drivers.machine.firewall import firewall_kind
from argosy.drivers.network.engine_rules import LOST, UNSUPPORTED, EngineRules
from argosy.drivers.network.programs import run_program

from ...argosy.cli.provision.test_ssh_install import WANTED, Here
from ...mock_session import mock_session
from ..namespaces import Apart, Network, missing

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]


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
    session = mock_session(try_call=lambda _: rows, reached_at=dict)
    with socket.create_server((address, 80)), socket.create_server((address, 443)):
        assert entrances.warnings(session) == []
        run_program(["iptables", "-A", "INPUT", "-p", "tcp", "--dport", "443", "-j", "DROP"])
        (line,) = entrances.warnings(session)
    assert "alpha" in line and line.endswith(": ufw allow 443/tcp")


#: A firewall like that of Oracle's images.
SAVED = """*filter
:INPUT ACCEPT [0:0]
-A INPUT -p tcp -m state --state NEW -m tcp --dport 80 -j ACCEPT
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A INPUT -p tcp -m tcp --dport 443 -j ACCEPT
COMMIT
*raw
COMMIT
"""


def test_the_commands_for_plain_iptables_open_the_ports_also_after_a_reboot(
    address: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (saved := tmp_path / "rules.v4").write_text(SAVED)
    run_program(["iptables-restore", str(saved)])
    before = run_program(["iptables", "-S"])
    facts = Here(tmp_path).facts()
    remote = Mock(
        destination="m", facts=lambda: replace(facts, found=facts.found - {"joined", "ufw"} | {"iptables-persistent"})
    )
    addition._target(remote, WANTED, is_alone=False)
    assert run_program(["iptables", "-S"]) == before
    command = capsys.readouterr().err.partition("iptables blocks incoming traffic, and needs these rules: ")[2]
    assert "--dport 7002" in command and "--dport 80 " not in command
    with socket.create_server((address, 443)):
        assert not reach.is_reachable(f"{address}:443")
        run_program(["sh", "-c", command.replace("/etc/iptables/rules.v4", str(saved))])
        assert reach.is_reachable(f"{address}:443")
        run_program(["iptables-restore", str(saved)])
        assert reach.is_reachable(f"{address}:443")
    assert saved.read_text().endswith("*raw\nCOMMIT\n")


def test_a_host_knows_the_tool_of_its_firewall(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.drivers.machine.firewall._UFW_SETTINGS", settings := tmp_path / "ufw.conf")
    monkeypatch.setattr("argosy.drivers.machine.firewall.SAVED_RULES", saved := tmp_path / "rules.v4")
    assert firewall_kind() == "iptables"
    saved.touch()
    settings.write_text("ENABLED=no\n")
    assert firewall_kind() == "iptables-persistent"
    settings.write_text("# a comment\nENABLED=yes\n")
    assert firewall_kind() == "ufw"
