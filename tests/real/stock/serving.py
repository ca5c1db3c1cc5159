"""Three voters of the previous release that serve a site, and clients that note what an upgrade disturbs."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from itertools import pairwise
from pathlib import Path

from actors.operator.verbs import kv as kv_verbs
from argosy.cli.session import ClientSession

from ...waiting import NOT_YET, wait_until
from . import StockSite, packages, stock_site

#: Its instances stop as soon as their machine's lease runs out.
WEB = """[Service]
ExecStart=/usr/bin/python3 -m http.server --directory /usr/share/common-licenses ${PORT}
StandardError=null
[X-Argosy]
Port=http
HealthCheck=tcp://:PORT
Route=web.example.com,tls=none
OnPartition=stop
"""
#: Seconds between two requests of a client.
PAUSE_S = 0.1


@contextmanager
def serving_site(folder: Path, package: Path | None = None, docker: bool = False) -> Iterator[StockSite]:
    """Each machine runs the ingress, and an instance of :data:`WEB`."""
    suites = dict.fromkeys(("m1", "m2", "m3"), "bookworm")
    with stock_site(folder, suites, docker=docker) as site:
        serve(site, package or packages.previous())
        yield site


def serve(site: StockSite, package: Path) -> None:
    """Make a cluster of the machines, and start the site."""
    site.ok("machine", "add", "--bootstrap", "--ingress", "--package", package, *site.destinations)
    wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1)
    (site.folder / "web@.service").write_text(WEB)
    site.ok("unit", "submit", site.folder / "web@.service")
    site.ok("unit", "start", "web@{1..3}")
    await_site(site)


def await_site(site: StockSite) -> None:
    """Wait until every machine serves it."""
    with site.on_workstation():
        wait_until("the site", lambda: all(_get(machine.address) for machine in site.machines.values()))


def _get(address: str) -> bytes:
    with closing(HTTPConnection(address, timeout=30)) as connection:
        connection.request("GET", "/BSD", headers={"Host": "web.example.com"})
        answer = connection.getresponse()
        if answer.status != 200:
            raise ValueError(f"HTTP {answer.status}")
        return answer.read()


@dataclass
class Disturbance:
    """What the clients have seen."""

    requests: int = 0
    failures: list[str] = field(default_factory=list)
    restarted: list[str] = field(default_factory=list)
    write_gap_s: float = 0.0  # the longest time without a committed write


def _processes(site: StockSite) -> set[tuple[str, str, int]]:
    return {(row["unit"], row["machine"], row["pid_or_container"]) for row in site.json("unit", "list")}


@contextmanager
def under_load(site: StockSite) -> Iterator[Disturbance]:
    """Every machine gets requests, which are never repeated, and writes to the store."""
    seen, before, done = Disturbance(), _processes(site), threading.Event()
    written = [time.monotonic()]

    def read(address: str) -> None:
        while not done.wait(PAUSE_S):
            seen.requests += 1
            try:
                _get(address)
            except NOT_YET as error:
                seen.failures.append(f"{time.strftime('%X')} {address}: {error!r}")

    def write(address: str) -> None:
        session = ClientSession(str(site.context), f"{address}:7001")
        with closing(session.client()):
            while not done.wait(PAUSE_S):
                with suppress(*NOT_YET):
                    session.try_call(kv_verbs.PUT(key="/load", value=b""), 1.0)
                    written.append(time.monotonic())

    clients = [
        threading.Thread(target=work, args=[one.address]) for one in site.machines.values() for work in (read, write)
    ]
    with site.on_workstation():
        for client in clients:
            client.start()
    try:
        yield seen
    finally:
        written.append(time.monotonic())
        done.set()
        for client in clients:
            client.join()
    seen.write_gap_s = max(later - earlier for earlier, later in pairwise(sorted(written)))
    seen.restarted = sorted(f"{unit} on {machine}" for unit, machine, _ in before - _processes(site))
