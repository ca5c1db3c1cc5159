"""Three voters that accept no connections from outside, 160 ms apart, link through a WireGuard relay."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..namespaces import Apart, Network, missing

_MISSING = missing() or ("" if shutil.which("wireguard-go") else "apt-get install wireguard-tools wireguard-go")
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

#: Seconds between a site and the relay, one way.
DELAY_S = 0.04
#: The addresses in the tunnel; the operator sits on the relay.
TUNNEL = {"h1": "10.80.0.1", "h2": "10.80.0.2", "h3": "10.80.0.3", "op": "10.80.0.4"}


class Sites(Apart):
    def address(self, number: int) -> str:
        return f"{TUNNEL[f'h{number}']}:7001"

    def start(self, number: int, *more: str) -> None:
        super().start(number, *more, "--transport", f"{interface(f'h{number}')}:7001")

    def shell(self, name: str, script: str) -> str:
        return subprocess.check_output(
            self.network.command(name, "sh", "-ec", script), text=True, cwd=self.folder
        ).strip()

    def metric(self, number: int, name: str) -> float:
        text = self.shell(f"h{number}", f"curl -s http://127.0.0.1:{self.port(number)}/metrics")
        return min(map(float, re.findall(rf"^{name}\S* (\S+)$", text, re.M)))


def interface(name: str) -> str:
    """Unique on this machine, because the control sockets of wireguard-go share a directory."""
    return f"wg{os.getpid()}{name}"


@pytest.fixture
def sites(tmp_path: Path) -> Iterator[Sites]:
    network = Network(list(TUNNEL))
    hosts = Sites(tmp_path, network)
    with ExitStack() as cleanup:

        def serve(name: str, *words: str) -> None:
            cleanup.callback(cleanup.enter_context(subprocess.Popen(network.command(name, *words))).terminate)

        cleanup.callback(network.close)
        network.open()
        serve(
            "op",
            sys.executable,
            str(Path(__file__).parents[1] / "data" / "distance.py"),
            "51821",
            "51820",
            str(DELAY_S),
        )
        keys = {name: hosts.shell(name, f"wg genkey | tee {name}.key | wg pubkey") for name in TUNNEL}
        for name, address in TUNNEL.items():
            link = interface(name)
            serve(name, "wireguard-go", "--foreground", link)
            wait_until("WireGuard has started", Path(f"/run/wireguard/{link}.sock").exists)
            hosts.shell(name, f"wg set {link} private-key {name}.key listen-port 51820")
            hosts.shell(name, f"ip address add {address}/24 dev {link}; ip link set {link} up")
        hosts.shell("op", "sysctl net.ipv4.ip_forward=1")
        for name in ("h1", "h2", "h3"):
            relay = f"endpoint {network.addresses['op']}:51821 allowed-ips 10.80.0.0/24 persistent-keepalive 25"
            hosts.shell(name, "iptables -A INPUT -i eth0 -m conntrack ! --ctstate ESTABLISHED -j DROP")  # as behind NAT
            hosts.shell("op", f"wg set {interface('op')} peer {keys[name]} allowed-ips {TUNNEL[name]}/32")
            hosts.shell(name, f"wg set {interface(name)} peer {keys['op']} {relay}")
        cleanup.callback(hosts.stop)
        yield hosts


def test_distant_sites_keep_their_leader_and_replace_one_that_fails(sites: Sites) -> None:
    sites.found(voters=3)
    for number in (1, 2, 3):
        wait_until("the timeout has grown", lambda: sites.metric(number, "argosy_raft_election_timeout_seconds") == 1.5)
        assert sites.metric(number, "argosy_transport_tcp_round_trip_seconds") >= 4 * DELAY_S
    before = sites.json("cluster", "status")
    assert sorted(member["address"] for member in before["members"]) == [sites.address(n) for n in (1, 2, 3)]
    sites.shell("h2", f"curl -fsS -XPUT -d value=far 'http://127.0.0.1:{sites.port(2)}/v2/keys/key[1-40]'")
    assert sites.json("cluster", "status")["term"] == before["term"]

    sites.network.cut(before["leader"])
    wait_until("the others take a write", lambda: sites.argosy("kv", "put", "/after", "yes").returncode == 0)
    assert sites.ok("kv", "get", "/key40") == "far\n"
