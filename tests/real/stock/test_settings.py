"""A cluster with a founder behind 1:1 NAT, and a second machine with the settings that hosters ship."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator

import pytest

from transport.context import Context

from ...waiting import wait_until
from ..cluster import STAYS
from . import StockSite, missing, stock_site

pytestmark = [pytest.mark.timeout(1800)]
#: No other machine has a route to it.
PRIVATE = "192.168.7.1"
INSTALL = ("apt-get", "install", "--yes", "--no-install-recommends")
LOOKUP = f"""[Service]
ExecStart=/bin/sh -c 'until getent hosts lookup.internal >/run/found; do sleep 1; done; exec sleep infinity'
[X-Fleet]
MachineMetadata=stock=yes
[X-Argosy]
Port=http
{STAYS}
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StockSite]:
    if reason := missing():
        pytest.skip(reason)
    folder, suites = tmp_path_factory.mktemp("settings"), {"alpha": "bookworm", "bravo": "bookworm"}
    with stock_site(folder, suites, docker=True, available=("ufw", "libnss-resolve")) as made:
        alpha, bravo = made.machines.values()
        for line in (
            f"ip address add {PRIVATE}/32 dev eth0",
            f"iptables -t nat -I PREROUTING -i eth0 -d {alpha.address} -j DNAT --to-destination {PRIVATE}",
            f"iptables -t nat -I POSTROUTING -o eth0 -s {PRIVATE} -j SNAT --to-source {alpha.address}",
        ):
            subprocess.run(made.network.command("alpha", *line.split()), check=True)
        made.ok("machine", "add", "--bootstrap", "--public", alpha.destination)
        made.ok("machine", "add", "--public", "--ingress", "--metadata=stock=yes", bravo.destination)
        yield made


def fixes(site: StockSite) -> dict[str, str]:
    return {one["summary"]: one["fix"] for one in json.loads(site.argosy("doctor", "--json").stdout)["problems"]}


def test_hosts_and_the_tunnel_use_the_public_address(site: StockSite) -> None:
    public = [f"{machine.address}:7001" for machine in site.machines.values()]
    assert f"{PRIVATE}:7001" in site.machines["alpha"].ok("ss", "-Hltn")
    assert [row["address"] for row in site.json("machine", "list")] == public
    assert Context.load(site.context).endpoints[0] == public[0]
    wait_until("the private network", lambda: site.argosy("network", "check").returncode == 0)


def test_systemd_is_told_to_protect_the_host(site: StockSite) -> None:
    show, bravo = ("systemctl", "show", "--value"), site.machines["bravo"]
    assert bravo.ok(*show, "--property=CPUWeight", "argosy") == "1000\n"
    assert bravo.ok(*show, "--property=MemoryLow", "argosy", "system.slice").split() == [str(256 * 2**20)] * 2


def test_a_process_resolves_services_despite_libnss_resolve(site: StockSite) -> None:
    bravo = site.machines["bravo"]
    bravo.ok("apt-get", "update")
    bravo.ok(*INSTALL, "libnss-resolve")
    bravo.ok("systemctl", "start", "systemd-resolved")
    (file := site.folder / "lookup.service").write_text(LOOKUP)
    site.ok("unit", "submit", file)
    site.ok("unit", "start", "lookup")
    wait_until("its own name", lambda: "lookup" in bravo.run("cat", "/run/found").stdout)
    assert " resolve " in bravo.ok("cat", "/etc/nsswitch.conf")


def test_the_doctors_rules_open_ufw(site: StockSite) -> None:
    bravo, summary = site.machines["bravo"], "the ingress of bravo cannot be reached from here"
    bravo.ok(*INSTALL, "ufw")
    bravo.ok("sh", "-ec", "ufw logging off; ufw allow 7001/tcp; ufw allow 7002/udp; ufw --force enable")
    assert summary in site.argosy("ingress", "list").stderr
    bravo.ok("sh", "-c", fixes(site)[summary])
    assert summary not in fixes(site)


def test_a_restart_of_nftables_is_reported_until_docker_has_its_rules(site: StockSite) -> None:
    bravo, summary = site.machines["bravo"], "bravo: engine rules lost"
    bravo.ok("systemctl", "restart", "nftables")
    bravo.ok("sh", "-c", wait_until("the problem", lambda: fixes(site).get(summary)))
    wait_until("its end", lambda: summary not in fixes(site))
    bravo.ok("iptables", "-t", "nat", "-S", "DOCKER")
