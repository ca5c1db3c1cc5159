"""A cluster of a voter and an agent on machines that have no IPv4 address, not even on loopback."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator

import pytest

from ...waiting import wait_until
from ..cluster import STAYS, argosy_command
from ..namespaces import Apart, Network, missing

_MISSING = missing()
pytestmark = pytest.mark.skipif(bool(_MISSING), reason=_MISSING)
_FETCH = "import sys, urllib.request as r; print(r.build_opener(r.ProxyHandler({})).open(sys.argv[1]).read().decode())"


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Apart]:
    network = Network(["h1", "h2", "h3", "op"], "fd77::")
    made = Apart(tmp_path_factory.mktemp("ipv6"), network)
    try:
        network.open()
        made.found()
        made.join(2, "agent", "--transport", "eth0:7001")
        wait_until("both machines", lambda: made.ready() == ["h1", "h2"])
        yield made
    finally:
        made.stop()
        network.close()


def start(hosts: Apart, name: str, text: str) -> None:
    path = hosts.folder / f"{name}.service"
    path.write_text(text)
    hosts.ok("unit", "start", str(path))


def test_an_interface_name_resolves_to_its_ipv6_address(hosts: Apart) -> None:
    assert [row["address"] for row in hosts.json("machine", "list")] == ["[fd77::1]:7001", "[fd77::2]:7001"]


def test_a_healthy_unit_is_reached_at_the_address_that_it_is_announced_with(hosts: Apart) -> None:
    site = hosts.folder / "site"
    site.mkdir()
    (site / "index.html").write_text("over IPv6")
    start(
        hosts,
        "web",
        f"[Service]\nExecStart={sys.executable} -m http.server --bind :: --directory {site} ${{PORT}}\n"
        f"[X-Argosy]\n{STAYS}\nPort=http\nAnnounce=/services/web\n"
        "HealthCheck=http://[::1]:PORT/\nHealthInterval=300ms\n",
    )
    (announced,) = wait_until("its announcement", lambda: hosts.rows("kv", "ls", "/services/web/"))
    row = hosts.units()["web.service"]
    assert announced["value"] == f"[{hosts.network.addresses[row['machine']]}]:{row['ports']['http']}"
    assert row["health"] == "passing"
    fetch = hosts.network.command("op", sys.executable, "-c", _FETCH, f"http://{announced['value']}/")
    assert subprocess.check_output(fetch, text=True) == "over IPv6\n"


def test_a_unit_reaches_the_store_at_its_endpoint(hosts: Apart) -> None:
    hosts.ok("kv", "put", "/greeting", "hello")
    start(
        hosts,
        "reader",
        "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/usr/bin/printenv ARGOSY_ENDPOINT\n"
        f"ExecStart={argosy_command()} kv get /greeting\n[X-Argosy]\n{STAYS}\n",
    )
    port = hosts.port(int(hosts.units()["reader.service"]["machine"].removeprefix("h")))
    assert [line["text"] for line in hosts.json("unit", "logs", "reader")] == [f"http://[::1]:{port}", "hello"]
