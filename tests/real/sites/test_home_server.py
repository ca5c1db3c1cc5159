"""A rented server, and two home servers that are each behind their own NAT."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from argosy_core.rules.network.keepalives import KEEPALIVE_S
from argosy_core.rules.network.records import UDP_PORT

from ...waiting import wait_until
from ..network import images
from ..network.site import founded, missing
from .cluster import Sites

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

WIKI = f"""\
[Container]
Image={images.MUSL}
Pull=never
Exec=probe serve 8080 wiki
[X-Argosy]
Route=wiki.test,port=8080,tls=none
[X-Fleet]
MachineID=h2
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sites]:
    sites = Sites(tmp_path_factory.mktemp("home"), ["rented", "home", "office"], behind_nat=["home", "office"])
    with founded(sites, voters=1, agents=2):
        sites.set_round_trip(0.02)
        sites.ok("network", "enable")
        sites.ok("ingress", "enable")
        sites.submit({"wiki.container": WIKI})
        sites.ok("unit", "start", "wiki")
        yield sites


def serves_wiki(cluster: Sites, address: str) -> bool:
    return cluster[1].run("curl", "-sm3", "-H", "Host: wiki.test", f"http://{address}/").stdout.startswith("wiki")


def has_flow(cluster: Sites) -> bool:
    """Return whether the home's router lets the rented server's tunnel in."""
    flow = ("-p", "udp", "--dport", str(UDP_PORT), "-d", cluster[1].address)
    listing = cluster.network.command(cluster.network.router("home"), "conntrack", "-L", *flow)
    return bool(subprocess.run(listing, capture_output=True, check=True).stdout)


def test_a_new_host_process_keeps_the_learned_endpoint(cluster: Sites) -> None:
    wait_until("the wiki", lambda: serves_wiki(cluster, cluster[1].address))
    cluster.network.cut_site("home")  # Any packet from there would correct the endpoint.
    try:
        cluster.kill(1)
        cluster.start(1)
        wait_until("the host", lambda: "h1" in cluster.ready())
        cluster.ok("network", "check", "h1")
        assert cluster[2].address not in cluster[1].ok("wg", "show", "all", "endpoints")
    finally:
        cluster.network.heal_site("home")


def test_only_the_pair_behind_nat_is_reported_even_if_nobody_answers_pings(cluster: Sites) -> None:
    def broken() -> dict[str, str]:
        return {row["machine"]: row["detail"].rpartition(" and ")[2] for row in cluster.json("network", "status")}

    for machine in cluster.machines.values():
        machine.ok("sysctl", "-w", "net.ipv4.icmp_echo_ignore_all=1")
    wait_until("the problems", lambda: str(cluster.rows("machine", "list")).count("tunnel broken") == 2)
    assert broken() == {"h1": "", "h2": "h3", "h3": "h2"}
    assert "the tunnel between h2 and h3 is broken" in cluster.argosy("doctor").stdout
    wait_until("the wiki", lambda: serves_wiki(cluster, cluster[1].address))


def test_the_home_server_opens_an_idle_tunnel_by_itself(cluster: Sites) -> None:
    """Without ingresses and a leader, nothing uses the tunnel. The first packet may still acknowledge old traffic."""
    wiki = f"{cluster.address_of('wiki')}:8080"
    cluster.ok("ingress", "disable")
    cluster.kill(1)
    cluster.network.set_udp_timeout("home", 3)
    wait_until("the router to forget the flow", lambda: not has_flow(cluster), look_s=0.5)
    wait_until("a packet", lambda: has_flow(cluster), look_s=0.5)
    wait_until("the router to forget it again", lambda: not has_flow(cluster), look_s=0.5)
    cluster.network.set_udp_timeout("home", KEEPALIVE_S + 5)
    wait_until("a keepalive", lambda: has_flow(cluster), look_s=0.5)
    wait_until("the wiki", lambda: serves_wiki(cluster, wiki))
