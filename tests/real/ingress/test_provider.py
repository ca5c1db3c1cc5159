"""The README's command for a floating address, behind a provider's firewall.  The tests are the steps of one story."""

from __future__ import annotations

import re
import shlex
import sys
from contextlib import closing, suppress
from unittest import mock

import pytest

from argosy.cli.demo.lab.network import in_network
from argosy_core.rules.steering.probes import MISSES_MAX
from bench.storage.machines import stopped

from ...manual import ROOT, commands
from ...outside.clouds import READ_ONLY_TOKEN, TOKEN
from ...outside.knot import SECRET, ZONE, knot
from ...waiting import wait_until
from ..network import clients
from ..network.site import missing, running_site
from ..provider import ADDRESS, ENDPOINT, Provider

HOST = "shop.example.com"
WEB = f"""\
[Service]
ExecStart={sys.executable} -m http.server --directory /mnt ${{PORT}}
Restart=always
[X-Fleet]
Global=true
[X-Argosy]
Route={HOST},tls=internal
OnPartition=keep
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    if why := missing():
        pytest.skip(why)
    with running_site(tmp_path_factory.mktemp("provider"), 3, 0, None) as made:
        made.submit({"web.service": WEB})
        made.ok("unit", "start", "web")
        made.ok("ingress", "enable")
        yield made


@pytest.fixture(scope="module")
def provider(site):
    with closing(Provider({machine.name: machine for machine in site.machines.values()}, site.client)) as made:
        yield made
        assert not made.api.unexpected


@pytest.fixture(scope="module")
def is_served(site):
    trust = wait_until(
        "the authority", lambda: site.argosy("certificate", "authority").returncode == 0 and site.trust()
    )

    def visit():
        with (
            suppress(*clients.FAILURES),
            closing(clients.connect(site.client.process, ADDRESS, HOST, trust, 2)) as link,
        ):
            link.request("GET", "/")
            with link.getresponse() as response:
                return response.status == 200
        return False

    return visit


def documented(page, part):
    """The words of a command in the manual, after the program's name."""
    (text,) = (command.text for command in commands(ROOT / page) if part in command.text)
    return shlex.split(text, comments=True)[1:]


def doctors_notes(site, *addresses):
    (site.client.process / "root/etc/hosts").write_text("".join(f"{address} {HOST}\n" for address in addresses))
    with mock.patch.object(site, "operator", tuple(site.client.command())):  # with that machine's files
        return site.argosy("doctor").stdout


def enable_floating(site, token):
    """Run the README's command with this token."""
    (site.folder / "token.txt").write_text(token)
    return site.argosy(*documented("README.md", "--floating-provider"), "--floating-endpoint", ENDPOINT)


@pytest.fixture
def floating(site, provider, is_served):
    """Enable the floating address, unless an earlier test has: the first one runs in another make target."""
    if not provider.holder:
        done = enable_floating(site, TOKEN)
        assert done.returncode == 0, done.stderr
        wait_until("the page", is_served)


def test_the_readmes_command_gives_the_servers_their_address(site, provider, is_served):
    assert "nobody maintains" in doctors_notes(site, *(machine.address for machine in site.machines.values()))
    done = enable_floating(site, f"{TOKEN}\n")
    assert done.returncode == 0, done.stderr
    assert (done.stdout.count("holding"), done.stdout.count("standby")) == (1, 2) and provider.holder == "h1"
    wait_until("the page", is_served)
    assert "follow a failover" not in doctors_notes(site, ADDRESS)
    assert "nothing was changed: Hetzner Cloud rejects the token" in enable_floating(site, READ_ONLY_TOKEN).stderr


def test_the_test_visits_every_machine_and_returns(site, provider, floating):
    command, origin = documented("docs/guides/one-address.md", "ingress test"), provider.holder
    refused = site.argosy(*command)
    assert "breaks all open connections" in refused.stderr and refused.returncode == 2 and provider.holder == origin
    before = len(provider.api.actions)
    rows = site.json(*command, "--yes")
    assert sorted(row["machine"] for row in rows) == ["h1", "h2", "h3"] and provider.holder == origin
    assert all(row["move_s"] >= 3 and row["waited_s"] > 0 for row in rows)
    assert len(provider.api.actions) == before + 3


def test_a_drain_moves_the_address_first(site, provider, floating, is_served):
    drained, stopped_before = provider.holder, []
    route = provider.api.on_move
    machine = site[int(drained[1:])]

    def note(address, server):
        stopped_before.append(machine.run("pgrep", "haproxy").returncode != 0)
        route(address, server)

    provider.api.on_move = note
    site.ok("machine", "drain", drained)
    provider.api.on_move = route
    assert stopped_before == [False] and provider.holder != drained and is_served()
    wait_until("its removal", lambda: ADDRESS not in machine.ok("ip", "address"))
    site.ok("machine", "undrain", drained)
    site.ok("ingress", "enable")


def is_whole(site):
    return all(row["state"] == "ready" and not row["problems"] for row in site.json("machine", "list"))


def test_a_stalled_holder_whose_haproxy_answers_keeps_the_address(site, provider, floating, is_served):
    def probes():
        return int(re.search(r"packets (\d+)", machine.ok("nft", "list table ip probes"))[1])

    machine = site[int(provider.holder[1:])]
    chain = "add table ip probes; add chain ip probes in { type filter hook input priority 0; }"
    machine.ok("nft", f"{chain}; add rule ip probes in tcp dport 80 tcp flags syn counter")
    with stopped(machine, r".*python.* start --"):
        wait_until("more probes than a silent ingress gets", lambda: probes() > MISSES_MAX + 1)
        assert site.json("machine", "show", machine.name)["cannot"] == ["take-units", "supervise"]
        assert provider.holder == machine.name and is_served()
    wait_until("its recovery", lambda: is_whole(site))


@pytest.mark.parametrize("fault", ["all processes", "haproxy"])
def test_visitors_leave_a_stuck_holder_that_still_has_its_lease(site, provider, floating, is_served, fault):
    victim = provider.holder
    with stopped(site[int(victim[1:])], r"(\S*/)?haproxy " if fault == "haproxy" else ""):
        wait_until("another holder", lambda: provider.holder != victim and is_served())
        row = site.json("machine", "show", victim)
        assert row["state"] == "ready" and "ingress silent" in str(row["problems"])
    wait_until("its recovery", lambda: is_whole(site))


def test_the_address_and_the_records_leave_a_machine_without_power(site, provider, floating, is_served):
    victim, name = int(provider.holder[1:]), f"shop.{ZONE}"
    for number, machine in site.machines.items():
        site.ok("machine", "metadata", machine.name, f"public-ipv4=203.0.113.{number}")
    with (
        in_network(site.client.process),
        knot(site.folder / "knot", "shop A 192.0.2.9\n", site.client.address) as server,
    ):
        (site.folder / "dns.txt").write_text(server.credentials())
        options = ("--zone", ZONE, "--provider", "rfc2136", "--credentials", "dns.txt", "--yes")
        done = site.argosy("ingress", "dns", "enable", name, *options)
        assert done.returncode == 0 and f"- {name} A 192.0.2.9" in done.stderr and "after the TTL" in done.stderr
        assert len(server.records(name)) == 3
        site.cut_power(victim)
        wait_until("another holder", lambda: provider.holder != f"h{victim}" and is_served())
        left = {f"203.0.113.{number}" for number in site.machines if number != victim}
        wait_until("the records", lambda: server.records(name) == left)
    site.ok("ingress", "dns", "disable")
    for log in site.folder.glob("h*.log"):
        assert TOKEN not in log.read_text() and SECRET not in log.read_text()


def test_a_command_runs_on_the_one_machine_that_the_cluster_chooses(site, provider, floating):
    record = site.folder / "moves"
    (site.folder / "token.txt").write_text(READ_ONLY_TOKEN)
    site.ok("secret", "set", "cloud", "--file", "token.txt")
    command = f'echo "$ARGOSY_MACHINE_NAME $ARGOSY_FLOATING_ADDRESS $(cat "$CREDENTIALS_DIRECTORY/cloud")" >> {record}'
    options = ("ingress", "enable", "--floating-provider", "command", "--floating-secret", "cloud")
    rows = site.json(*options, "--floating-command", command)
    (holder,) = (row["machine"] for row in rows if row["floating"] == "holding")
    assert set(record.read_text().splitlines()) == {f"{holder} {ADDRESS} {READ_ONLY_TOKEN}"}
    slow = site.argosy(*options, "--floating-command", "sleep 600", "--floating-timeout", "1")
    assert slow.returncode == 1 and "takes over 1 s" in slow.stderr
    site.ok("ingress", "disable")
    assert not any(ADDRESS in machine.ok("ip", "address") for machine in site.machines.values() if machine.is_on)
