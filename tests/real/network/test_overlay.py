"""Containers on two machines, each with its own engine and firewall: the three modes, repairs, and ``network check``.

The tests share one site and run in order; the first enables the network.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import STAYS
from . import images
from .machine import Machine
from .site import ENGINE, Site, missing

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

UNIT = """[Container]
Image={image}
Exec=probe serve 80 {name}
{container}
[Service]
Restart=always
[X-Fleet]
MachineMetadata=number={number}
[X-Argosy]
{stays}
{argosy}
"""
#: Sends a datagram: source address, destination address, port.
SEND = """import socket, sys
sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sender.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
sender.bind((sys.argv[1], 0))
sender.sendto(b"x", (sys.argv[2], int(sys.argv[3])))
"""


def start(site: Site, name: str, number: int, container: str = "", argosy: str = "") -> None:
    text = UNIT.format(image=images.MUSL, name=name, number=number, container=container, argosy=argosy, stays=STAYS)
    site.submit({f"{name}.container": text})
    site.ok("unit", "start", name)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A cluster that was founded without the network, with a container on docker0."""
    made = Site(tmp_path_factory.mktemp("overlay"), 2, ENGINE)
    try:
        made.open()
        made.start(1, "--bootstrap", "--no-private-network", "--metadata", "number=1")
        wait_until("the founder", lambda: made.voters() == 1)
        assert "private-network = false" in made.argosy("network", "enable").stderr
        made.kill(1)
        made.start(1, "--metadata", "number=1")
        wait_until("the founder", lambda: made.voters() == 1)
        made.join(2, "agent", "--metadata", "number=2")
        wait_until("both machines", lambda: len(made.ready()) == 2)
        start(made, "old", 1, "PublishPort=8080:80")
        yield made
    finally:
        made.stop()


def get(site: Site, unit: str, address: str, port: int = 80, path: str = "/") -> str:
    """What a server tells a container; empty without an answer."""
    done = site.inside(unit, "timeout", "5", "probe", "get", address, str(port), path)
    return done.stdout.strip() if done.returncode == 0 else ""


def curl(machine: Machine, url: str) -> str:
    return machine.run("curl", "--silent", "--max-time", "3", url).stdout.strip()


def wait_for_traffic(site: Site) -> None:
    """Both containers reach the other, which sees their own address."""
    for asker, server in (("one", "two"), ("two", "one")):
        wait_until(
            f"{asker} reaches {server}",
            lambda: get(site, asker, site.address_of(server)) == f"{server} {site.address_of(asker)}",
        )


def bridge_of(site: Site, unit: str) -> str:
    return site.address_of(unit).rpartition(".")[0] + ".1"


def failures(site: Site) -> dict[tuple[str, str], str]:
    """The details of the failed steps of a check, by step and machine."""
    done = site.argosy("network", "check", "--json")
    failed = {
        (row["step"], row["machine"]): row["detail"] for row in json.loads(done.stdout) if row["result"] == "failed"
    }
    assert done.returncode == bool(failed)
    return failed


@contextmanager
def rule(machine: Machine, hook: str, text: str) -> Iterator[None]:
    """An operator's own firewall."""
    machine.ok("nft", f"table inet own {{ chain own {{ type filter hook {hook} priority 10; {text}; }}; }}")
    try:
        yield
    finally:
        machine.ok("nft", "delete table inet own")


def counted(machine: Machine) -> int:
    return int(machine.ok("nft", "list table inet own").partition("packets ")[2].split()[0])


def test_a_range_that_a_machine_routes_is_refused(site: Site) -> None:
    site[2].ok("ip", "route", "add", "10.130.0.0/16", "dev", "eth0")
    done = site.argosy("network", "enable", "--container-range", "10.128.0.0/11")
    site[2].ok("ip", "route", "delete", "10.130.0.0/16")
    assert done.returncode == 1
    assert "h2: the container range 10.128.0.0/11 overlaps the route to 10.130.0.0/16 on eth0" in done.stderr
    assert site.json("network", "status") == []
    assert "argosy" not in site[1].ok("ip", "link")


def test_enabling_restarts_no_unit_and_keeps_docker0(site: Site) -> None:
    old = site.container("old")
    assert [row["state"] for row in site.json("network", "enable")] == ["ready", "ready"]
    start(site, "one", 1, argosy="Service=one")
    start(site, "two", 2, "PublishPort=8081:80", "Service=two")
    wait_for_traffic(site)
    assert site.container("old") == old
    assert site.address_of("old").startswith("172.17.")
    assert curl(site.client, f"{site[1].address}:8080") == f"old {site.client.address}"
    assert curl(site.client, f"{site[2].address}:8081") == f"two {site.client.address}"
    assert get(site, "two", site[1].address, 8080) == f"old {site[2].address}", "masqueraded"
    assert get(site, "one", site[1].address, 8080).startswith("old ")
    assert get(site, "one", site.address_of("old")) == ""


@pytest.mark.parametrize("mode", ["vxlan", "routes", "wireguard"])
def test_each_mode_carries_containers_and_keeps_others_out(site: Site, mode: str) -> None:
    containers = site.container("one"), site.container("two")
    site.ok("network", "enable", "--mode", mode)
    wait_for_traffic(site)
    one, two = site.address_of("one"), site.address_of("two")
    assert curl(site[1], two) == f"two {bridge_of(site, 'one')}"
    assert failures(site) == {}
    assert (site.container("one"), site.container("two")) == containers
    assert site[1].ok("ip", "-brief", "link").count("argosy-wg") == (mode == "wireguard")

    site.client.ok("ip", "route", "replace", two, "via", site[2].address)
    with rule(site[2], "postrouting", "udp dport 9999 counter"):
        for source in (site.client.address, bridge_of(site, "two"), *([] if mode == "routes" else [one])):
            site.client.ok(sys.executable, "-c", SEND, source, two, "9999")
        assert curl(site.client, two) == ""
        assert counted(site[2]) == 0
        site[1].ok(sys.executable, "-c", SEND, bridge_of(site, "one"), two, "9999")
        wait_until("the datagram of a machine is counted", lambda: counted(site[2]) == 1)
    if mode == "vxlan":
        with rule(site[2], "input", "udp dport 7002 udp length < 40 counter"):
            site.client.ok(sys.executable, "-c", SEND, site.client.address, site[2].address, "7002")
            site.inside("one", "timeout", "1", "tftp", "-g", "-r", "x", "-l", "-", site[2].address, "7002")
            site[1].ok(sys.executable, "-c", SEND, site[1].address, site[2].address, "7002")
            wait_until("only the datagram of a machine is counted", lambda: counted(site[2]) == 1)


def test_private_keys_stay_on_their_machines(site: Site) -> None:
    file = site.folder / "h2" / "network" / "private-key"
    assert file.stat().st_mode & 0o777 == 0o600
    others = [*(site.folder / "h1" / "raft").iterdir(), *site.folder.glob("h?.log")]
    assert not [path for path in others if file.read_bytes() in path.read_bytes()]


@pytest.mark.parametrize(
    ("hook", "text", "broken", "advice"),
    [
        ("input", "udp dport 7002 drop", {("handshake", "h1"), ("handshake", "h2")}, "UDP port 7002"),
        ("forward", "meta l4proto tcp drop", {("firewall", "h1"), ("firewall", "h2")}, "allow forwarding"),
        ("input", 'iifname "argosy0" udp dport 53 drop', {("names", "h2")}, "allow port 53"),
    ],
)
def test_a_check_names_the_broken_step(site: Site, hook: str, text: str, broken: set[object], advice: str) -> None:
    with rule(site[2], hook, text):
        failed = failures(site)
    assert set(failed) == broken
    assert all(advice in detail for detail in failed.values())


def test_a_firewall_of_iptables_needs_only_the_udp_port(site: Site) -> None:
    """As with ufw."""
    rules = ("-m conntrack --ctstate ESTABLISHED", "-i lo", "-p tcp --dport 7001", "-p udp --dport 7002")
    for text in rules:
        site[2].ok("iptables", "-A", "INPUT", *text.split(), "-j", "ACCEPT")
    site[2].ok("iptables", "-P", "INPUT", "DROP")
    try:
        assert failures(site) == {}
    finally:
        site[2].ok("iptables", "-P", "INPUT", "ACCEPT")


def test_an_unchanged_network_is_not_repaired(site: Site) -> None:
    """Each check makes a pass, which must recognise what the previous ones have set up."""
    assert "argosy_network_ready 1" in (metrics := curl(site[1], "127.0.0.1:4001/metrics"))
    assert "argosy_network_repairs_total{" not in metrics


def test_a_check_finds_the_mtu_that_cures_a_hanging_download(site: Site) -> None:
    wait_for_traffic(site)
    two = site.address_of("two")
    # Only the tunnel is narrowed: the hosts' own connections would hang, too.
    with rule(site[1], "input", "udp dport 7002 meta length > 1300 drop"):
        assert get(site, "one", two, path="/bytes/500000") == ""
        advice = failures(site)["mtu", "h1"].split("'")[1].split()
        site.ok(*advice[1:])
        assert len(get(site, "one", two, path="/bytes/500000")) == 500000
        assert failures(site) == {}
    site.ok("network", "enable", "--mtu", "0")


def test_traffic_and_repairs_need_neither_a_host_nor_a_quorum(site: Site) -> None:
    def tunnel() -> str:
        return site[2].ok("pgrep", "wireguard-go")

    before, table = tunnel(), site[2].ok("nft", "list table inet argosy")
    site.kill(1)
    site.kill(2)
    wait_for_traffic(site)
    site[2].ok("nft", "flush ruleset")
    site.start(2, "--metadata", "number=2")
    wait_until("the table", lambda: site[2].run("nft", "list table inet argosy").stdout == table)
    wait_until("the chain", lambda: "ARGOSY-FORWARD" in site[2].run("iptables", "-S", "DOCKER-USER").stdout)
    assert tunnel() == before, "adopted"

    site[2].ok("nft", "flush table inet argosy")
    site[2].ok("sh", "-c", f"kill -KILL {before}")
    wait_until("the rules", lambda: site[2].run("nft", "list table inet argosy").stdout == table)
    wait_for_traffic(site)
    wait_until(
        "its metric", lambda: 'argosy_network_repairs_total{part="tunnel"}' in curl(site[2], "127.0.0.1:4001/metrics")
    )
    site.start(1, "--metadata", "number=1")
    wait_until("both machines", lambda: len(site.ready()) == 2)


def test_killing_the_actors_changes_nothing(site: Site) -> None:
    before = site[2].ok("pgrep", "wireguard-go"), site.json("network", "status")
    for path in ("h1/subnets", "h1/network", "h2/network", "h2/attachments"):
        site.ok("actor", "kill", path)
    wait_until("a clean check", lambda: not failures(site))
    assert site[2].ok("pgrep", "wireguard-go") == before[0]
    wait_until("the same state", lambda: site.json("network", "status") == before[1])


def test_a_machine_is_back_after_a_power_cut(site: Site) -> None:
    subnets = [row["subnet"] for row in site.json("network", "status")]
    site.cut_power(2)
    site.power_on(2, "--metadata", "number=2")
    wait_for_traffic(site)
    assert "-P FORWARD DROP" in site[2].ok("iptables", "-S", "FORWARD")
    assert [row["subnet"] for row in site.json("network", "status")] == subnets


def test_the_network_survives_a_restart_of_the_engine(site: Site) -> None:
    for program in ("dockerd", "containerd"):
        site[2].ok("sh", "-c", f"kill {site[2].ok('pgrep', '--exact', program)}")
        wait_until(f"{program} has ended", lambda: site[2].run("pgrep", "--exact", program).returncode)
    site[2].start_engine(ENGINE)
    wait_for_traffic(site)
    wait_until("a clean check", lambda: not failures(site))


def test_a_removed_machine_is_no_peer(site: Site) -> None:
    site.may_exit.add("h2")
    site.ok("machine", "remove", "--force", "h2")
    wait_until("no peer", lambda: not site[1].ok("wg", "show", "all", "peers"))
    assert [row["machine"] for row in site.json("network", "status")] == ["h1"]


class Ipv6Site(Site):
    def address(self, number: int) -> str:
        return f"[fd77::{min(number, 2)}]:7001"


def test_machines_without_an_engine_connect_over_ipv6(tmp_path: Path) -> None:
    site = Ipv6Site(tmp_path, 2, None)
    try:
        site.open()
        for number, machine in enumerate((site[1], site[2], site.client), 1):
            machine.ok("ip", "address", "add", f"fd77::{number}/64", "dev", "eth0", "nodad")
        site.found(1, 1)
        assert site.json("network", "status") == [], "a founder without an engine does not enable it"
        for mode in ("wireguard", "vxlan", "routes"):
            site.ok("network", "enable", "--mode", mode)
            wait_until(f"a clean check over {mode}", lambda: not failures(site))
        assert site[1].ok("cat", "/proc/sys/net/ipv4/ip_forward") == "0\n"
    finally:
        site.stop()
