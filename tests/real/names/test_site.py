"""Names and virtual addresses between machines, with real engines, nftables and both C libraries.

The tests share one site, and the last one cuts the power of its agent.
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from ipaddress import IPv4Address

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS
from ..network import clients, images
from ..network.site import Site, missing, running_site

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.timeout(900)]

#: Opens a connection, says so, and waits for data that never comes.
IDLE_CLIENT = """
import socket, sys
link = socket.create_connection((sys.argv[1], int(sys.argv[2])))
print("connected", flush=True)
try:
    print(link.recv(1))
except ConnectionResetError:
    print("reset")
"""
#: Answers every query with 192.0.2.7.
UPSTREAM = """
import socket
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("", 53))
while True:
    query, client = server.recvfrom(512)
    question = query[12 : query.index(0, 12) + 5]
    is_known = question == b"\\3www\\7example\\4test\\0\\0\\1\\0\\1"
    record = bytes.fromhex("c00c 0001 0001 00000000 0004 c0000207") if is_known else b""
    code = 0x80 if b"example" in question else 0x83
    server.sendto(query[:2] + bytes([0x81, code, 0, 1, 0, is_known, 0, 0, 0, 0]) + question + record, client)
"""


def files(site: Site) -> dict[str, str]:
    pins = {f"h{number}": site.pinned_to(number) for number in (1, 2)}

    def placed(machine: str, more: str = "") -> str:
        return f"{pins[machine]}[X-Argosy]\n{STAYS}\n{more}\n"

    def container(machine: str, text: str, keys: str = "", more: str = "", image: str = images.GLIBC) -> str:
        return f"[Container]\nImage={image}\nExec=probe serve 8080 {text}\n{keys}\n{placed(machine, more)}"

    return {
        "shop.network": "[Network]\n",
        "blog.network": "[Network]\n",
        "db.container": container("h2", "db", more="Service=db"),
        "near.container": container("h1", "near", more="Service=both"),
        "far.container": container("h2", "far", more="Service=both", image=images.MUSL),
        "plain.container": container("h1", "plain", "PublishPort=18080:8080", image=images.MUSL),
        "old.container": container("h2", "old", "PublishPort=18081:8080"),
        "shop-db.container": container("h2", "shop", "Network=shop.network\nNetworkAlias=db"),
        "blog-db.container": container("h1", "blog", "Network=blog.network\nNetworkAlias=db"),
        "shop-web.container": container("h1", "web", "Network=shop.network", image=images.MUSL),
        "blog-web.container": container("h2", "web", "Network=blog.network"),
        "api.service": f"[Service]\nExecStart={images.probe()} serve ${{PORT}} api\n{placed('h2', 'Port=http')}",
        "shell.service": f"[Service]\nExecStart=/bin/sleep 3600\n{placed('h1')}",
        "idle.service": f"[Service]\nExecStart=/bin/sleep 3600\n{placed('h1', 'Port=pg:5432')}",
    }


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with running_site(tmp_path_factory.mktemp("site")) as made:
        made.client.spawn(sys.executable, "-c", UPSTREAM)
        made.ok("network", "enable")
        texts = files(made)
        for name, text in texts.items():
            (made.folder / name).write_text(text)
        units = [name for name in texts if not name.endswith(".network")]
        made.ok("unit", "submit", *units)
        made.ok("unit", "start", "--no-block", *(name.partition(".")[0] for name in units if name != "idle.service"))
        wait_until("all instances", lambda: sum(map(len, healthy(made).values())) == 10, 4 * PATIENCE_S)
        yield made


def healthy(site: Site) -> dict[str, list[str]]:
    rows = site.rows("service", "list")
    return {row["service"]: [one["unit"] for one in row["endpoints"] if one["healthy"]] for row in rows}


def address_of(site: Site, service: str) -> str:
    return next(row["address"] for row in site.json("service", "list") if row["service"] == service)


def get(site: Site, client: str, host: str, port: int = 8080) -> list[str]:
    """The server's text and the address that it saw; or the client's complaint."""
    done = site.inside(client, "probe", "get", host, str(port))
    return done.stdout.split() if done.returncode == 0 else [done.stderr]


def reach(site: Site, client: str, host: str, port: int = 8080) -> list[str]:
    return wait_until(f"{client} to reach {host}", lambda: len(answer := get(site, client, host, port)) == 2 and answer)


@pytest.mark.parametrize("client", ["near", "far", "plain", "old"])
def test_containers_reach_every_kind_of_service(site: Site, client: str) -> None:
    for name in ("db", "db.internal"):
        assert site.inside(client, "probe", "lookup", name).stdout.split() == [address_of(site, "db")]
    text, source = reach(site, client, "db")
    assert text == "db" and (client in ("plain", "old") or source == site.address_of(client))
    assert reach(site, client, "api", 80)[0] == "api"
    assert [reach(site, client, name)[0] for name in ("plain", "old")] == ["plain", "old"]
    assert site.inside(client, "probe", "lookup", "www.example.test").stdout.split() == ["192.0.2.7"]


def test_a_process_reaches_services_and_the_machine_keeps_its_resolver(site: Site) -> None:
    for name, port in (("db", "8080"), ("api", "80"), ("plain", "8080"), ("old", "8080")):
        done = site.argosy("unit", "exec", "shell", "--", str(images.probe()), "get", name, port)
        assert (done.returncode, done.stdout.split()[:1]) == (0, [name]), done.stderr
    assert site[1].ok("cat", "/etc/resolv.conf").split() == ["nameserver", site.client.address]


def test_an_alias_means_the_member_of_the_own_network(site: Site) -> None:
    assert [reach(site, client, "db")[0] for client in ("shop-web", "blog-web")] == ["shop", "blog"]
    assert site.inside("shop-web", "probe", "lookup", "db").stdout.split() == [address_of(site, "shop-db")]


def test_connections_take_turns_and_a_container_reaches_itself(site: Site) -> None:
    address = address_of(site, "both")
    assert sorted(get(site, "near", address)[0] for _ in range(4)) == ["far", "far", "near", "near"]
    assert [get(site, "near", "both")[0] for _ in range(2)] == ["near", "near"], "its own name leads to itself"


def test_an_address_works_without_a_lookup(site: Site) -> None:
    address = address_of(site, "both")
    assert address not in re.findall(r"[\d.]+", site[2].ok("nft", "list", "set", "ip", "argosy-services", "known"))
    assert site[2].ok(str(images.probe()), "get", address, "8080").split()[0] in ("near", "far")
    assert "refused" in site[2].run(str(images.probe()), "get", str(IPv4Address(address) + 1), "8080").stderr


def test_a_service_without_instances_refuses_at_once(site: Site) -> None:
    for client in ("near", "far", "plain"):
        assert "refused" in get(site, client, "idle", 5432)[0]
    assert "refused" in site[1].run(str(images.probe()), "get", address_of(site, "idle"), "5432").stderr


def test_the_resolver_does_not_answer_other_machines(site: Site) -> None:
    bridge = site.inside("near", "cat", "/etc/resolv.conf").stdout.split()[1]
    site.client.ok("ip", "route", "add", bridge, "via", site[1].address)
    ask = f"import dns.message as m, dns.query as q; q.udp(m.make_query('db', 'A'), '{bridge}', 3)"
    assert site[1].run(sys.executable, "-c", ask).returncode == 0
    for machine in (site.client, site[2]):
        assert "Timeout" in machine.run(sys.executable, "-c", ask).stderr


def test_a_withdrawn_instance_keeps_its_connections_and_gets_no_new_ones(site: Site) -> None:
    site.submit({"slow.service": files(site)["api.service"].replace("Port=http", "Port=http\nWithdrawDelay=1min")})
    site.ok("unit", "start", "slow")
    reach(site, "near", "slow", 80)
    with closing(clients.connect(site.process_of("near"), address_of(site, "slow"), "slow")) as connection:
        assert clients.post(connection).startswith("api")
        site.ok("unit", "stop", "--no-block", "slow")
        wait_until("the refusal", lambda: "refused" in get(site, "near", "slow", 80)[0])
        assert clients.post(connection).startswith("api")


def test_the_table_returns_after_the_firewall_is_flushed(site: Site) -> None:
    site[1].ok("nft", "delete", "table", "ip", "argosy-services")
    wait_until("the table", lambda: site[1].run("nft", "list", "table", "ip", "argosy-services").returncode == 0)
    assert get(site, "near", "db")[0] == "db"


def test_names_work_without_the_host_process_and_the_quorum(site: Site) -> None:
    reach(site, "far", "db")
    site.kill(1)
    try:
        assert [get(site, client, "db")[0] for client in ("near", "plain", "far", "shop-web")] == ["db"] * 3 + ["shop"]
        assert site.inside("near", "probe", "lookup", "blog-web").returncode == 0, "a first lookup"
        listing = ("nft", "--handle", "list", "table", "ip", "argosy-services")
        handles = site[2].ok(*listing).splitlines()
        site.kill(2)
        site.start(2)
        wait_until("the agent to load its saved table", lambda: site[2].ok(*listing).split("\n")[0] not in handles)
        assert get(site, "far", "db")[0] == "db"
    finally:
        site.start(1)
    wait_until("all instances", lambda: sum(map(len, healthy(site).values())) == 10)


def test_connections_to_a_lost_machine_are_reset(site: Site) -> None:
    reach(site, "near", "db")
    machine, name = site.container("near")
    pid = machine.ok("docker", "inspect", "--format", "{{.State.Pid}}", name).strip()
    idle = (sys.executable, "-c", IDLE_CLIENT, address_of(site, "db"), "8080")
    commands = [machine.command(*idle), machine.command("nsenter", "--target", pid, "--net", *idle)]
    clients = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for command in commands]
    assert [client.stdout.readline() for client in clients] == ["connected\n"] * 2
    site.cut_power(2)
    site.submit({"successor.container": files(site)["near.container"].replace("Service=both", "Service=db")})
    site.ok("unit", "start", "successor")  # until then, the last instance keeps its connections
    assert [client.communicate(timeout=PATIENCE_S)[0] for client in clients] == ["reset\n"] * 2
    assert get(site, "near", "db")[0] == "near"
    assert {get(site, "plain", "both")[0] for _ in range(3)} == {"near"}
