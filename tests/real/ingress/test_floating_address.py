"""A visitor who knows one address, while the machines of a cluster fail and are drained."""

from __future__ import annotations

import select
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from argosy_core.rules.ingress.haproxy.listeners import READY_PATH

from ...waiting import PATIENCE_S, wait_until
from ..network import clients
from ..network.site import Site, missing, running_site
from .test_keepalived import needs_keepalived

pytestmark = [needs_keepalived]
ADDRESS = "10.77.0.100"
WEB = f"""\
[Service]
ExecStart={sys.executable} -m http.server --directory /mnt ${{PORT}}
Restart=always
[X-Fleet]
Global=true
[X-Argosy]
Route=shop.test,tls=none
OnPartition=keep
"""
_SLOW_SERVER = (
    "import sys, time; from http.server import *; "
    "answer = lambda self: (self.rfile.read(7), time.sleep(0.1), self.send_response(200), "
    "self.send_header('Content-Length', '2'), self.end_headers(), self.wfile.write(b'ok')); "
    "ThreadingHTTPServer(('', int(sys.argv[1])), type('Slow', (BaseHTTPRequestHandler,), dict(do_POST=answer)))"
    ".serve_forever()"
)
SLOW = WEB.replace("-m http.server --directory /mnt", f'-c "{_SLOW_SERVER}"').replace("shop.test", "slow.test")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """h1 is the only voter."""
    if why := missing():
        pytest.skip(why)
    with running_site(tmp_path_factory.mktemp("floating"), 1, 2, None) as made:
        made.submit({"web.service": WEB})
        made.ok("unit", "start", "web")
        rows = made.json("ingress", "enable", "--floating-address", ADDRESS, "--stop-notice", "8")
        assert sorted(row["floating"] for row in rows) == ["holding", "standby", "standby"]
        yield made


def status(site: Site, path: str = "/", address: str = ADDRESS) -> int:
    with closing(clients.connect(site.client.process, address, "shop.test", seconds=5)) as connection:
        connection.request("GET", path)
        with connection.getresponse() as response:
            return response.status


def holders(site: Site) -> list[int]:
    return [n for n, machine in site.machines.items() if machine.is_on and ADDRESS in machine.ok("ip", "address")]


def ingress_processes(site: Site) -> list[str]:
    return [row["pid_or_container"] for row in site.json("unit", "list") if row["unit"].startswith("argosy-")]


def serving_holder(site: Site) -> int:
    return wait_until("one holder", lambda: len(found := holders(site)) == 1 and status(site) == 200 and found[0], 40)


def test_a_refused_address_leaves_the_site_as_it_is_and_requests_are_listed(site: Site) -> None:
    assert "is in no network" in site.argosy("ingress", "enable", "--floating-address", "192.0.2.1").stderr
    holder = serving_holder(site)
    assert status(site, "/absent?key=hidden") == 404
    (row,) = site.json("ingress", "logs", "--route", "shop.test", "--status", "4xx")
    assert (row["machine"], row["client"], row["path"]) == (f"h{holder}", site.client.address, "/absent")
    assert "GET shop.test/absent" in site.ok("ingress", "logs")


def test_a_drained_machine_hands_the_address_over_and_warns_balancers(site: Site) -> None:
    machine = site[number := serving_holder(site)]
    assert status(site, READY_PATH) == 200
    with ThreadPoolExecutor(1) as thread:
        drained = thread.submit(site.ok, "machine", "drain", machine.name)
        wait_until("the notice", lambda: status(site, READY_PATH, machine.address) == 503, 40)
        assert status(site, "/", machine.address) == 200
        drained.result()
    assert (successor := serving_holder(site)) != number
    site.ok("machine", "undrain", machine.name)
    site.ok("ingress", "enable")
    assert holders(site) == [successor]


def test_no_short_request_fails_when_the_address_is_handed_over(site: Site) -> None:
    """Visitors use both new and persistent connections, and each request is in flight for a while."""
    site.submit({"slow.service": SLOW})
    site.ok("unit", "start", "slow")
    connect = partial(clients.connect, site.client.process, ADDRESS, "slow.test", seconds=PATIENCE_S)
    holder = site[serving_holder(site)]

    def answer() -> str:
        with closing(connect()) as connection:
            return clients.post(connection)

    wait_until("the route", answer)
    with closing(connect()) as idle, clients.Steady(connect, 8, pause_s=0.01) as steady:
        clients.post(idle)
        steady.await_more(20)
        site.ok("machine", "drain", holder.name)
        steady.await_more(20)
        assert select.select([idle.sock], [], [], 0)[0], "an idle client must learn that its connection is gone"
    assert not steady.failures
    assert "argosy-farewell" not in holder.ok("nft", "list", "tables")
    site.ok("machine", "undrain", holder.name)
    site.ok("unit", "destroy", "slow")
    site.ok("ingress", "enable")


def test_a_killed_keepalived_leaves_no_second_holder(site: Site) -> None:
    machine = site[serving_holder(site)]
    machine.ok("sh", "-c", "kill -KILL $(cat /run/argosy-credentials.0/*/floating-address/*.pid)")
    rows = site.json("ingress", "enable")
    assert [row["machine"] for row in rows if row["floating"] == "holding"] == [f"h{serving_holder(site)}"]


def test_the_address_leaves_a_holder_that_cannot_reach_a_route(site: Site) -> None:
    holder = serving_holder(site)
    home = site[holder % 3 + 1]
    wiki = WEB.replace("Global=true", f"MachineID={home.name}").replace("${PORT}", "8099")
    site.submit({"wiki.service": wiki.replace("shop.test", "wiki.test,port=8099")})
    home.ok("iptables", "-A", "INPUT", "-s", site[holder].address, "-p", "tcp", "--dport", "8099", "-j", "DROP")
    try:
        site.ok("unit", "start", "wiki")
        wait_until("the move", lambda: holder not in holders(site))
        assert "reach-instances" in site.json("machine", "show", f"h{holder}")["cannot"]
        successor = serving_holder(site)
    finally:
        site.network.heal(home.name)
        site.ok("unit", "destroy", "wiki")
    wait_until("the verdict", lambda: not site.json("machine", "show", f"h{holder}")["cannot"])
    assert holders(site) == [successor]


def test_the_command_gets_its_secret_and_takes_the_address_back_from_a_machine_that_is_cut_off(site: Site) -> None:
    record = site.folder / "provider"
    (site.folder / "token").write_text("token")
    site.ok("secret", "set", "cloud", "--file", "token")
    command = f'echo "$ARGOSY_MACHINE_NAME $ARGOSY_FLOATING_ADDRESS $(cat "$CREDENTIALS_DIRECTORY/cloud")" >> {record}'
    site.ok("ingress", "enable", "--floating-command", command, "--floating-secret", "cloud")
    holder = serving_holder(site)
    moved, other = f"h{holder} {ADDRESS} token\n", "h3" if holder == 2 else "h2"
    assert record.read_text().endswith(moved)
    record.write_text("")
    before = ingress_processes(site)
    site.network.cut(other)
    try:
        wait_until("its return", lambda: other in (text := record.read_text()) and text.endswith(moved), 60)
    finally:
        site.network.heal(other)
    wait_until("all machines", lambda: len(site.ready()) == 3)
    site.ok("ingress", "enable")
    assert ingress_processes(site) == before and len(before) == 6


def test_the_address_moves_without_a_quorum(site: Site) -> None:
    site.cut_power(1)
    site.cut_power(holder := serving_holder(site))
    assert serving_holder(site) == 5 - holder
