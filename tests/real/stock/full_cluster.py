"""Three Debian 12 machines on which the previous release has set up storage, routes, schedules and a floating address."""

from __future__ import annotations

import json
import shutil
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from argosy_core.rules.cluster.user_data import RECOMMENDED_PACKAGES
from argosy_core.rules.storage.packages import PACKAGES as CEPH

from ... import docker_compose
from ...outside.clouds import TOKEN
from ...waiting import PATIENCE_S, wait_until
from ..apps import stock_images
from ..booted import ROOT
from ..network import clients, images
from ..provider import ADDRESS, ENDPOINT, Provider
from . import StockSite, packages, stock_site
from .customers import DATABASE_PORT, Customers
from .machine import StockMachine
from .site import REPOSITORY_PORT

NAMES = ("alpha", "bravo", "charlie")
#: The services that write to a volume of that kind, and all that have a route.
WRITERS = ("block", "shared")
ROUTED = ("web", *WRITERS)
NEVER_DUE = "2099-01-01"
_EVERY_TWO_MINUTES = "*:0/2"

#: Seconds between two requests of a client.  Replicated writes take CPU time from the upgrade.
_READ_PAUSE_S = 0.5
_WRITE_PAUSE_S = 2.0
#: Seconds for a step that moves units or data, on a busy machine.
STEP_S = 5 * PATIENCE_S
#: What Ceph's FUSE clients need after each boot, and systemd-nspawn leaves out.
_DEVICES = "c /dev/fuse 666 - - - 10:229\nc /dev/loop-control 600 - - - 10:237\n" + "".join(
    f"b /dev/loop{number} 600 - - - 7:{number}\n" for number in range(64)
)


@dataclass
class FullCluster:
    """It runs the project ``till``."""

    site: StockSite
    provider: Provider
    customers: Customers
    #: The lines that each of :data:`WRITERS` has acknowledged.
    receipts: dict[str, set[str]] = field(default_factory=lambda: {service: set() for service in WRITERS})

    def argosy(self, *words: str | Path) -> str:
        """Run a long command that must succeed, and return all that it prints."""
        done = self.site.run("argosy", f"--timeout={STEP_S:g}", *words)
        print("$ argosy", *words, f"\n{done.stderr}{done.stdout}")
        assert done.returncode == 0, done.stderr + done.stdout
        return done.stderr + done.stdout

    def read(self, service: str, script: str) -> str:
        """Return the output of a script in a service's container, as soon as it succeeds."""

        def attempt() -> str:
            done = self.site.argosy("app", "exec", "till", service, "--", "sh", "-c", script)
            if done.returncode:
                raise OSError(done.stderr)
            return done.stdout

        return wait_until(f"{script} in {service}", attempt, STEP_S, look_s=2)

    def sales(self) -> int:
        """Count the rows that the service ``writer`` has added."""
        return int(self.read("writer", "psql -Atc 'select count(*) from sales'"))

    def backups(self) -> set[str]:
        """Return the ids of the cluster's own backups, as their repository lists them."""
        url = f"http://{self.site.workstation.address}:{REPOSITORY_PORT}/cluster/snapshots/"
        listing = self.site.run("curl", "-sf", "-H", "Accept: application/vnd.x.restic.rest.v2", url)
        return {entry["name"] for entry in json.loads(listing.stdout)}

    def ceph(self, machine: StockMachine, command: str) -> Any:
        """Run Ceph's own command line on a member."""
        config = "/var/lib/argosy/storage-servers/*/ceph.conf"
        return json.loads(machine.ok("sh", "-c", f"ceph -c {config} -f json {command}").strip() or "null")

    def await_health(self) -> None:
        """Wait until the storage is healthy and all voters are back."""

        def is_healthy() -> bool:
            storage = json.loads(self.site.argosy("storage", "status", "--json").stdout)
            return storage["state"] == "healthy" and self.site.json("cluster", "status")["quorum_margin"] == 1

        wait_until("a healthy cluster", is_healthy, STEP_S, look_s=3)

    @contextmanager
    def visited(self) -> Iterator[dict[str, clients.Steady]]:
        """Send requests and orders.  Asserts that writes work afterwards, and that no acknowledged one is lost."""
        trust = ssl.create_default_context(cadata=self.site.ok("certificate", "authority"))
        connect = partial(clients.connect, self.site.workstation.process, ADDRESS, tls=trust)
        visitors = {
            service: clients.Steady(
                partial(connect, f"{service}.till.test"),
                pause_s=_WRITE_PAUSE_S if service in WRITERS else _READ_PAUSE_S,
                path="/cgi-bin/write",
            )
            for service in ROUTED
        }
        with ExitStack() as stack:
            stack.enter_context(self.customers.writing(uploads=False))
            self._await_order()
            for visitor in visitors.values():
                _await_answers(stack.enter_context(visitor))
            yield visitors
            self._await_order()
            for visitor in visitors.values():
                _await_answers(visitor)
        for service, visitor in visitors.items():
            print(f"{service}: {len(visitor.answers)} answers, {len(visitor.failures)} failures", visitor.failures[:3])
        for service, receipts in self.receipts.items():
            receipts.update(visitors[service].answers)
            assert not receipts - set(self.read(service, "cat /data/*.receipt").split())
        rows = set(map(int, self.read("writer", "psql -Atc 'table orders'").split()))
        print(f"db: {len(self.customers.orders)} commits so far")
        assert [order for order in self.customers.orders if order.number not in rows] == []
        sales = self.sales()
        wait_until("a new row", lambda: self.sales() > sales, STEP_S, look_s=2)

    def _await_order(self) -> None:
        since = time.monotonic()
        wait_until("a commit", lambda: any(order.sent_at > since for order in self.customers.orders), STEP_S)


def _await_answers(visitor: clients.Steady) -> None:
    wanted = len(visitor.answers) + 5
    try:
        wait_until("five more answers", lambda: len(visitor.answers) >= wanted, STEP_S)
    except AssertionError as error:
        error.add_note(f"the last failures: {visitor.failures[-3:]}")
        raise


def _equip(machine: StockMachine) -> None:
    machine.write("/etc/tmpfiles.d/devices.conf", _DEVICES.encode())
    machine.ok("systemd-tmpfiles", "--create", "devices.conf")
    postgres = stock_images.archive(stock_images.POSTGRES).read_bytes()
    subprocess.run(machine.command("docker", "load", "--quiet"), input=postgres, check=True)
    subprocess.run(machine.command("docker", "import", "-", images.MUSL), input=images.archive(images.MUSL), check=True)


def _set_up(cluster: FullCluster) -> None:
    site = cluster.site
    project = shutil.copytree(ROOT / "tests/real/apps/projects/till", site.folder / "till")
    (project / "receipts.yaml").rename(project / "compose.override.yaml")
    (site.folder / "token").write_text(TOKEN)
    cluster.argosy("machine", "add", "--bootstrap", "--package", packages.previous(), *site.destinations)
    wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1, look_s=1)
    cluster.argosy("storage", "enable", "--size=4G")
    floating = ("--floating-provider=hetzner", f"--floating-address={ADDRESS}", f"--floating-endpoint={ENDPOINT}")
    cluster.argosy("ingress", "enable", *floating, "--floating-token-file=token")
    cluster.argosy("app", "deploy", "till", *(f"--route={one}={one}.till.test,port=80,tls=internal" for one in ROUTED))
    cluster.read("writer", "psql -c 'create table if not exists orders (number int)'")
    _schedule(cluster)


def _schedule(cluster: FullCluster) -> None:
    """Schedule updates, and backups to a repository on the workstation."""
    address = cluster.site.serve_backups()
    cluster.argosy("secret", "set", "restic-password", "--file=token")
    cluster.argosy("app", "backup", "till", f"rest:http://{address}/till/", "--every", NEVER_DUE)
    cluster.argosy("cluster", "backup", f"rest:http://{address}/cluster/", "--every", _EVERY_TWO_MINUTES)
    cluster.argosy("app", "update", "till", "--every", NEVER_DUE)


@contextmanager
def full_cluster(folder: Path) -> Iterator[FullCluster]:
    """Afterwards, the workstation has this tree's client."""
    suites = dict.fromkeys(NAMES, "bookworm")
    with (
        stock_site(folder, suites, docker=True, installed=(*CEPH, *RECOMMENDED_PACKAGES), subnet="10.77.0") as site,
        closing(Provider(site.machines, site.workstation, [DATABASE_PORT])) as provider,
    ):
        site.variables |= {"ARGOSY_COMPOSE": str(docker_compose.program()), "PROBE_IMAGE": images.MUSL}
        for machine in site.machines.values():
            _equip(machine)
        cluster = FullCluster(site, provider, Customers(site, _WRITE_PAUSE_S))
        with site.previous_client():
            _set_up(cluster)
        yield cluster
