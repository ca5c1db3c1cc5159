"""Three voters that talk at private addresses, which the workstation reaches only through 1:1 NAT."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from transport.context import Context

from ...waiting import wait_until
from . import StockSite, missing, packages, stock_site

pytestmark = [pytest.mark.timeout(1800)]
PRIVATE = {f"m{number}": f"192.168.7.{number}" for number in (1, 2, 3)}
MOVE_DATA = """systemctl stop argosy
mv /var/lib/argosy /srv/data
sed -i s,/var/lib/argosy,/srv/data, /etc/argosy/host.toml
systemctl start argosy
seen=$(cksum /srv/data/lease)
while [ "$(cksum /srv/data/lease)" = "$seen" ]; do sleep 1; done
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StockSite]:
    if reason := missing():
        pytest.skip(reason)
    with stock_site(tmp_path_factory.mktemp("provider"), dict.fromkeys(PRIVATE, "bookworm")) as made:
        for name, private in PRIVATE.items():
            for line in (
                f"ip address add {private}/24 dev eth0",
                f"iptables -t nat -I PREROUTING -d {made.machines[name].address} -j DNAT --to-destination {private}",
            ):
                subprocess.run(made.network.command(name, *line.split()), check=True)
        made.ok("machine", "add", "--bootstrap", *made.destinations)
        await_voters(made)
        yield made


def await_voters(site: StockSite) -> None:
    wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1)


def test_a_machine_with_another_data_directory_is_upgraded(site: StockSite) -> None:
    machine = site.machines["m3"]
    machine.ok("sh", "-ec", MOVE_DATA)
    await_voters(site)
    site.ok("machine", "add", "--package", packages.variant("next"), machine.destination)
    assert "-next" in machine.ok("cat", "/opt/argosy/build")
    assert "/srv/data" in machine.ok("cat", "/etc/argosy/host.toml")
    await_voters(site)


def test_commands_survive_the_loss_of_the_founder(site: StockSite) -> None:
    assert {row["address"] for row in site.json("machine", "list")} == {f"{one}:7001" for one in PRIVATE.values()}
    assert set(Context.load(site.context).endpoints) == {f"{one.address}:7001" for one in site.machines.values()}
    site.machines["m1"].power_off()
    wait_until("a write", lambda: site.argosy("kv", "put", "/after", "loss").returncode == 0)
    assert "loss" in site.ok("kv", "get", "/after")
