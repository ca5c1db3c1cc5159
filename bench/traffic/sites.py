"""What the rows on traffic share: three machines, a web service, and how rates are compared."""

from __future__ import annotations

import signal
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from tests.real.cluster import signal_process
from tests.real.network import clients, images, site
from tests.real.network.machine import Machine, child_of
from tests.real.network.site import Site

from ..lab import Lab, MissingError, median_round
from ..table import Row
from ..waiting import until

MACHINES = 3
HOST = "shop.test"


@contextmanager
def three_voters(lab: Lab, engine: str | None) -> Iterator[Site]:
    """Machines whose private network uses plain routes."""
    if missing := site.missing():
        raise MissingError(missing)
    lab.say("starting three machines")
    with site.running_site(Path(tempfile.mkdtemp(dir=lab.folder)), MACHINES, 0, engine) as made:
        made.ok("network", "enable", "--mode", "routes")
        yield made


@contextmanager
def with_ingress(lab: Lab) -> Iterator[Site]:
    """Machines with an engine and an ingress each."""
    with three_voters(lab, site.ENGINE) as made:
        made.ok("ingress", "enable")
        yield made


@contextmanager
def server_and_workstation(lab: Lab, agents: int = 0) -> Iterator[Site]:
    """A voter with an ingress, and a client with an engine."""
    if missing := site.missing():
        raise MissingError(missing)
    lab.say("starting the servers and a workstation")
    with site.running_site(Path(tempfile.mkdtemp(dir=lab.folder)), 1, agents) as made:
        made.ok("network", "enable", "--mode", "routes")
        made.ok("ingress", "enable")
        made.client.start_engine()
        yield made


def web_file(text: str, more: str = "") -> str:
    """A container that serves :data:`HOST`, and exits at once on SIGTERM; ``more`` continues [X-Argosy]."""
    return f"""\
[Container]
Image={images.MUSL}
Exec=probe serve 80 {text}
[Service]
Restart=always
[X-Argosy]
Service=web
Route={HOST}
{more}"""


@contextmanager
def running_units(made: Site, files: dict[str, str], *units: str) -> Iterator[None]:
    """Start units, and destroy them with their files afterwards."""
    made.submit(files)
    try:
        made.ok("--timeout", "120", "unit", "start", *units)
        yield
    finally:
        made.argosy("unit", "destroy", *dict.fromkeys([*units, *(name.partition(".")[0] for name in files)]))


@contextmanager
def serving(machine: Machine, *words: str) -> Iterator[None]:
    """Run a peer, in a session of its own like Argosy's programs: the kernel divides a processor among sessions."""
    process = machine.spawn("setsid", *words)
    pid = child_of(process)
    try:
        yield
    finally:
        if process.poll() is None:
            signal_process(pid, signal.SIGKILL)
        process.wait()


def to_ingress(made: Site, tls: ssl.SSLContext, seconds: float = 30.0) -> HTTPConnection:
    """A connection from the client to the ingress of the first machine."""
    return clients.connect(made.client.process, made[1].address, HOST, tls, seconds)


def await_route(made: Site) -> ssl.SSLContext:
    """Wait until the route is served with its certificate; returns the settings that trust it."""
    tls = made.trust()

    def answer() -> str:
        with closing(to_ingress(made, tls)) as connection:
            return clients.post(connection)

    until("the route", answer)
    return tls


def rate_row(work: str, rates: dict[str, list[float]], peer: str, goal: float, form: str = "{:,.0f}/s") -> Row:
    """The rates of ``argosy`` and of a peer, in the round with the median ratio."""
    own, other = median_round(rates["argosy"], rates[peer], float)
    ratio = own / other
    ours, theirs = form.format(own), form.format(other)
    return Row(work, ours, f"{peer} {theirs}", f"{ratio:.2f}x", f">= {goal:g}x", ratio >= goal, data={"rates": rates})
