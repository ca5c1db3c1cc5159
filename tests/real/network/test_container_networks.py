"""Quadlet's networks and pods, on two machines with an engine each."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import run_argosy
from . import images
from .site import Site, missing, running_site

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]
#: Seconds after which a connection counts as blocked; each test first shows that an allowed one works.
BLOCKED_S = "1"
_KEEPS = "[Service]\nRestart=always\n[X-Argosy]\nOnPartition=keep\n"


def server(name: str, machine: str, *lines: str, port: int = 80) -> str:
    placed = f"[X-Fleet]\nMachineID={machine}\n" if machine else ""
    head = f"[Container]\nImage={images.GLIBC}\nPull=never\nExec=probe serve {port} {name}\n"
    return head + "".join(f"{line}\n" for line in lines) + placed + _KEEPS


UNITS = {
    "shop-db": server("shop-db", "h1", "Network=shop.network", "ContainerName=db", "PublishPort=8081:80"),
    "shop-web": server("shop-web", "h2", "Network=shop.network", "Network=inner.network"),
    "blog-db": server("blog-db", "h1", "Network=blog.network", "ContainerName=db", "AddCapability=NET_ADMIN"),
    "blog-web": server("blog-web", "h2", "Network=blog.network"),
    "vault": server("vault", "h1", "Network=inner.network"),
    "open": server("open", "h2", "[X-Argosy]", "Service=open"),
    "plain": server("plain", "h1"),
}
NETWORKS = {
    "shop.network": "[Network]\nSubnet=10.89.0.0/24\nDriver=bridge\n",
    "blog.network": "[Network]\n",
    "inner.network": "[Network]\nInternal=true\n",
}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with running_site(tmp_path_factory.mktemp("networks")) as site:
        site.ok("network", "enable", "--mode", "routes")
        site.submit(NETWORKS | {f"{name}.container": text for name, text in UNITS.items()})
        site.ok("unit", "start", *UNITS)
        yield site


def get(site: Site, unit: str, host: str, port: int = 80) -> str:
    """The answer of a server: its name, and the address that it saw."""
    wait_until(f"{host} answers {unit}", lambda: site.inside(unit, "probe", "get", host, str(port)).returncode == 0)
    return site.inside(unit, "probe", "get", host, str(port)).stdout.strip()


def is_blocked(site: Site, unit: str, host: str, port: int = 80) -> bool:
    return not site.inside(unit, "timeout", BLOCKED_S, "probe", "get", host, str(port)).stdout


def test_members_reach_each_other_with_their_own_addresses(site: Site) -> None:
    for source, target in (
        ("shop-web", "shop-db"),
        ("shop-db", "shop-web"),
        ("vault", "shop-web"),
        ("shop-db", "open"),
    ):
        assert get(site, source, site.address_of(target)) == f"{target} {site.address_of(source)}"


def test_nobody_else_reaches_them(site: Site) -> None:
    assert get(site, "blog-web", site.address_of("blog-db")).startswith("blog-db")
    for source in ("blog-db", "blog-web", "open", "plain", "vault"):
        assert is_blocked(site, source, site.address_of("shop-db")), source
    for source in ("blog-db", "blog-web", "open", "plain"):
        assert is_blocked(site, source, site.address_of("shop-web")), source


def test_machines_and_published_ports_do(site: Site) -> None:
    address, first = site.address_of("shop-db"), site.network.addresses["h1"]
    for machine in (1, 2):
        assert site[machine].ok("curl", "-sS", f"http://{address}/").startswith("shop-db")
    assert site.client.ok("curl", "-sS", f"http://{first}:8081/").startswith("shop-db")
    for source in ("plain", "blog-db", "blog-web"):
        assert get(site, source, first, 8081).startswith("shop-db")


def test_an_internal_network_has_no_way_out(site: Site) -> None:
    first = site.network.addresses["h1"]
    assert get(site, "shop-web", first, 8081).startswith("shop-db")
    assert is_blocked(site, "vault", first, 8081)
    assert is_blocked(site, "vault", site.address_of("open"))


def test_a_name_means_another_container_in_each_network(site: Site) -> None:
    for application in ("shop", "blog"):
        for source in ("web", "db"):
            assert get(site, f"{application}-{source}", "db").startswith(f"{application}-db")
    assert site.inside("vault", "probe", "lookup", "db").returncode != 0


def test_a_container_cannot_send_from_the_address_of_another(site: Site) -> None:
    def received() -> str:
        return site.inside("shop-web", "grep", "^Icmp: [0-9]", "/proc/net/snmp").stdout

    own, other, target = (site.address_of(unit) for unit in ("blog-db", "shop-db", "shop-web"))
    before, ping = received(), ("ping", "-c", "1", "-W", BLOCKED_S)
    assert site.inside("blog-db", "ip", "address", "add", f"{other}/32", "dev", "eth0").returncode == 0
    try:
        assert site.inside("blog-db", *ping, "-I", own, site.address_of("blog-web")).returncode == 0
        assert "1 packets transmitted" in site.inside("blog-db", *ping, "-I", other, target).stdout
        assert received() == before
    finally:
        site.inside("blog-db", "ip", "address", "del", f"{other}/32", "dev", "eth0")
    assert site.inside("shop-db", *ping[:3], target).returncode == 0
    assert received() != before


def test_a_member_is_served_from_its_first_packet(site: Site) -> None:
    ping = f"Exec=ping -c 1 -W 30 {site.address_of('shop-db')}"
    job = f"[Container]\nImage={images.GLIBC}\n{ping}\nNetwork=shop.network\n[Service]\nType=oneshot\nRemainAfterExit=yes\n"
    site.submit({"job.container": job + "[X-Fleet]\nMachineID=h2\n"})
    site.ok("unit", "start", "job")
    assert "1 packets received" in site.ok("unit", "logs", "job")


def test_the_rules_outlive_the_host_and_return_after_a_flush(site: Site) -> None:
    address = site.address_of("shop-db")
    site.kill(1)
    assert get(site, "shop-web", address).startswith("shop-db")
    assert is_blocked(site, "blog-db", address)
    site.start(1)
    wait_until("both are ready", lambda: len(site.ready()) == 2)
    site.ok("unit", "restart", "blog-db")
    for family, table in (("ip", "argosy-isolation"), ("bridge", "argosy-ports")):
        site[1].ok("nft", "delete", "table", family, table)
    for family, table in (("ip", "argosy-isolation"), ("bridge", "argosy-ports")):
        wait_until(table, lambda: address in site[1].run("nft", "list", "table", family, table).stdout)
    assert get(site, "shop-web", address).startswith("shop-db")
    assert is_blocked(site, "blog-db", address)


def test_the_engine_stands_in_on_a_local_cluster(site: Site, tmp_path: Path) -> None:
    machine = site[2]

    def argosy(*words: str) -> str:
        done = run_argosy(tmp_path, *words, before=tuple(machine.command()))
        assert done.returncode == 0, done.stderr + done.stdout
        return done.stdout

    def networks() -> str:
        return machine.ok("docker", "network", "ls", "--quiet", "--filter", "label=argosy.stand-in")

    files = {
        "a.network": "[Network]\n",
        "b.network": "[Network]\n",
        "one.container": server("one", "m1", "Network=a.network", "Network=b.network:alias=db"),
        "two.pod": "[Pod]\nNetwork=b.network\n[X-Fleet]\nMachineID=m2\n" + _KEEPS,
        "two.container": server("two", "", "Pod=two.pod"),
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    argosy("up", "--machines", "2", "--port-offset", "1000", "--detach", "--dir", str(tmp_path / "local"))
    try:
        argosy("unit", "start", str(tmp_path / "one.container"), str(tmp_path / "two.container"))
        assert get(site, "two", "db").startswith("one")
        assert len(networks().split()) == 2
    finally:
        argosy("down", "--dir", str(tmp_path / "local"))
    assert not networks()


def test_a_pod_shares_its_network_and_moves_as_one(site: Site) -> None:
    members = {
        "front": server("front", "", "Pod=app.pod", "[X-Argosy]", "Route=app.test"),
        "back": server("back", "", "Pod=app.pod", "ContainerName=cache", port=81),
    }
    pod = "[Pod]\nNetwork=shop.network\nNetworkAlias=app\nPublishPort=8082:80\n" + _KEEPS
    site.submit({"app.pod": pod} | {f"{name}.container": text for name, text in members.items()})
    site.ok("unit", "start", "app.pod")

    def check() -> str:
        assert get(site, "front", "localhost", 81) == get(site, "front", "cache", 81) == "back 127.0.0.1"
        address = site.address_of("app-pod")
        assert get(site, "back", site.address_of("shop-db")) == f"shop-db {address}"
        assert is_blocked(site, "blog-web", address, 81)
        home = site.container("back")[0].name
        assert site.client.ok("curl", "-sS", f"http://{site.network.addresses[home]}:8082/").startswith("front")
        return home

    home = check()
    (route,) = site.json("ingress", "list")
    assert [instance["address"] for instance in route["endpoints"]] == [f"{site.address_of('app-pod')}:80"]
    assert get(site, "shop-web", "app", 81).startswith("back")
    machine, holder = site.container("app-pod")
    before = {site.container(unit)[1] for unit in members}
    machine.ok("docker", "kill", holder)
    wait_until("they run anew", lambda: before.isdisjoint(site.container(unit)[1] for unit in members))
    assert check() == home
    site.ok("machine", "drain", home, "--no-block")
    wait_until("the pod has moved", lambda: all(site.container(unit)[0].name != home for unit in (*members, "app-pod")))
    assert check() != home
