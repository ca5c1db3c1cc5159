"""When a host may change its machine's network, and what it says about a machine that lacks something."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from argosy.drivers.network import programs
from argosy.drivers.network.engine_network import EngineNetwork
from argosy.drivers.network.overlay import HostOverlay
from argosy.host.config import ConfigError, HostConfig, load
from argosy.host.network import network_address
from argosy_core.rules.cluster.user_data import Invitation
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.ranges import DEFAULT_RANGES
from argosy_core.rules.network.records import Mode, NetworkConfig


@pytest.mark.parametrize(
    ("user", "config", "address"),
    [
        (0, HostConfig(transport="192.0.2.1:7001"), "192.0.2.1"),
        (0, HostConfig(transport="[fd00:0::1]:7001"), "fd00::1"),
        (1000, HostConfig(transport="192.0.2.1:7001"), ""),
        (0, HostConfig(transport="192.0.2.1:7001", private_network=False), ""),
        (0, HostConfig(transport="127.0.0.2:7001"), ""),
        (0, HostConfig(transport="[::1]:7001"), ""),
        (0, HostConfig(transport="0.0.0.0:7001"), ""),
    ],
)
def test_only_root_with_a_real_address_may(
    user: int, config: HostConfig, address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: user)
    assert network_address(config) == address


def test_missing_programs_are_named_with_their_packages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(programs, "find_program", lambda name: "")
    overlay = HostOverlay(tmp_path, "0" * 32, "192.0.2.1", f"unix://{tmp_path}/engine", set())
    survey = overlay.survey(NetworkConfig(Mode.WIREGUARD, *DEFAULT_RANGES[0]))
    assert survey.missing == "ip, nft, wg are not installed; run: apt-get install iproute2 nftables wireguard-tools"
    with pytest.raises(NetworkError, match="apt-get install nftables"):
        programs.run_program(["nft", "list", "tables"])


def test_a_key_lasts_and_damaged_files_are_replaced(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    def overlay() -> HostOverlay:
        made = HostOverlay(tmp_path, "0" * 32, "192.0.2.1", f"unix://{tmp_path}/engine", set())
        request.addfinalizer(made.close)
        return made

    first = overlay().identity()
    assert overlay().identity() == first
    for name in ("private-key", "plan.json"):
        (tmp_path / "network" / name).write_bytes(b"\0damaged")
    assert overlay().identity().public_key != first.public_key
    assert overlay().saved_plan() is None


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
def test_an_engine_in_another_network_namespace_is_sent_nothing(tmp_path: Path) -> None:
    """Its bridge would appear in a namespace that the host was not given."""
    ask = (
        "import sys; from argosy.drivers.network.engine_network import *; EngineNetwork(sys.argv[1], 'wg').containers()"
    )
    with socket.socket(socket.AF_UNIX) as engine:
        engine.bind(str(tmp_path / "engine"))
        engine.listen()
        words = ["unshare", "--net", sys.executable, "-c", ask, f"unix://{tmp_path}/engine"]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        assert "is not in this host's network" in done.stderr
        with engine.accept()[0] as connection:
            assert connection.recv(100) == b""


def test_the_containers_of_a_network_that_is_in_order_are_not_inspected(monkeypatch: pytest.MonkeyPatch) -> None:
    networks: list[object] = []
    inspections = []

    def request(method: str, path: str, body: object = None) -> object:
        if method == "POST":
            networks.append(body)
        elif path.startswith("/networks/"):
            inspections.append(path)
            return None
        return networks

    network = EngineNetwork("unix:///none", "wg")
    monkeypatch.setattr(network, "_request", request)
    plan = Mock(subnets=("10.128.0.0/24",))
    assert [network.ensure(plan, "eth0", 1420) for _ in range(3)] == [True, False, False]
    assert len(inspections) == 1
    assert network.ensure(Mock(subnets=("10.128.1.0/24",)), "eth0", 1420)


def test_behind_nat_a_host_listens_on_one_address_and_advertises_the_other(tmp_path: Path) -> None:
    invitation = Invitation((), "", "voter", address="10.0.0.1", public_address="203.0.113.1")
    (path := tmp_path / "host.toml").write_text(invitation.settings())
    config = load(str(path), {"name": "alpha"})
    assert (config.transport, config.member[1]) == ("10.0.0.1:7001", "203.0.113.1:7001")
    overlay = HostOverlay(tmp_path, "0" * 32, "10.0.0.1", f"unix://{tmp_path}/engine", set(), config.public_address)
    with closing(overlay):
        assert overlay.identity().address == "203.0.113.1"
    for wrong in ("203.0.113.1:7001", "example.com", "0.0.0.0"):
        with pytest.raises(ConfigError, match="--public-address"):
            load(str(path), {"name": "alpha", "public_address": wrong})
