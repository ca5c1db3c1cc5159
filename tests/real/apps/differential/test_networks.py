"""The same probes of names, routes and ports, under Compose and under Argosy.  The manual lists each difference."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from argosy.cli.demo.lab.network import in_network

from ....waiting import Timeout, wait_until
from ...network.machine import Machine
from ...network.site import Site
from ..project import Project
from .reasons import REASONS, unexplained
from .verdict import Difference
from .views import Containers, compose_on

pytestmark = pytest.mark.timeout(900)

MANUAL = Path(__file__).parents[4] / "docs/reference/compose.md"
#: The address of every name below ``wild.test``.  Nothing connects to it.
WILDCARD = "10.77.0.251"
NO = "no"
#: Shell functions for the probes.  ``get`` prints who answers, and ``seen`` the address from which it was called.
_TOOLS = f"""
ask() {{ timeout 5 probe get "$1" "${{2:-80}}" 2>/dev/null || echo {NO}; }}
get() {{ ask "$@" | cut -d' ' -f1; }}
seen() {{ ask "$@" | cut -d' ' -f2; }}
address() {{ probe lookup "$1" 2>/dev/null || echo {NO}; }}
reverse() {{ nslookup "$1" 2>/dev/null | sed -n 's/.*name = //p' | grep . || echo {NO}; }}
own() {{ ip -4 -o address show eth0 | sed 's|.*inet \\([^/]*\\).*|\\1|'; }}
same() {{ if [ "$1" = "$2" ]; then echo yes; else echo {NO}; fi; }}
has() {{ if grep -q "$1"; then echo yes; else echo {NO}; fi; }}
"""


class Probe(NamedTuple):
    """A script for a service, in which ``$MACHINE`` is its machine's address and ``$PEER`` the host name of ``web``."""

    service: str
    script: str
    under_compose: str
    #: only if it differs, for a reason in ``reasons.py``
    under_argosy: str = ""


PROBES = {
    # host and domain names
    "host name": Probe("named", "hostname", "box"),
    "domain name": Probe("named", "cat /proc/sys/kernel/domainname", "corp.test"),
    "full name": Probe("named", "hostname -f", "box.corp.test"),
    "own host name": Probe("web", "get $(hostname)", "web"),
    "own service": Probe("web", "get web", "web"),
    "host name behind a VPN": Probe("torrent", "hostname", "tunnel"),
    "extra host": Probe("named", "address printer", "10.77.0.250"),
    "host-gateway": Probe("named", "get machine 8081", "web"),
    # forward look-ups
    "service": Probe("web", "get named", "named"),
    "service in capitals": Probe("web", "get NAMED", "named"),
    "service with a final dot": Probe("web", "get named.", "named"),
    "service in its network": Probe("web", "get named.probes_default", "named"),
    "alias": Probe("web", "get nick", "named"),
    "alias with dots": Probe("web", "get api.corp.test", "named"),
    "container_name": Probe("web", "get fixed-name", "named"),
    "container's usual name": Probe("named", "get probes-web-1", "web"),
    "host name of a sibling": Probe("web", "get box", "named"),
    "full name of a sibling": Probe("web", "get box.corp.test", NO),
    "generated host name of a sibling": Probe("named", "get $PEER", "web", NO),
    "service of another network": Probe("web", "address hidden", NO),
    "service behind a VPN by its own name": Probe("web", "address torrent", NO),
    "unknown name": Probe("web", "address nobody", NO),
    "external name": Probe("web", "address www.wild.test", WILDCARD),
    "Docker's resolver": Probe("web", "nslookup -type=a named 127.0.0.11 | has ^Name:", "yes"),
    "name server": Probe("web", "has 127.0.0.11 < /etc/resolv.conf", "yes", NO),
    "writable resolv.conf": Probe("web", "(echo >> /etc/resolv.conf) 2>&1 | has .", NO),
    "dns_opt": Probe("glibc", "has attempts:3 < /etc/resolv.conf", "yes"),
    "wildcard dns_search, glibc": Probe("glibc", "same $(address named) " + WILDCARD + "; get named", "no named"),
    "wildcard dns_search, musl": Probe("musl", "same $(address named) " + WILDCARD + "; get named", "no named"),
    "service's name in the search domain": Probe("glibc", "address named.wild.test", WILDCARD),
    "dns_search, glibc": Probe("glibc", "address wiki", WILDCARD),
    "dns_search, musl": Probe("musl", "address wiki", NO, WILDCARD),
    # reverse look-ups
    "reverse of a service": Probe("web", "get $(reverse $(address named))", "named"),
    "reverse of a container": Probe("tunneled", "same $(address $(reverse $(own))) $(own)", "yes"),
    "reverse name": Probe("tunneled", "reverse $(own) | has ^probes-tunneled-1", "yes", NO),
    # routes
    "client's address": Probe("tunneled", "same $(seen named) $(own)", "yes"),
    "address of a service": Probe("web", "same $(address named) $(address box)", "yes"),
    "own address, as siblings resolve it": Probe("tunneled", "nslookup -type=a tunneled | has $(own)$", "yes", NO),
    "interfaces": Probe("named", "ls /sys/class/net | grep -c ^eth", "2", "1"),
    "MTU": Probe("web", "cat /sys/class/net/eth0/mtu", "1500", "1420"),
    "into an internal network": Probe("named", "get hidden", "hidden"),
    "within an internal network": Probe("hidden", "get named", "named"),
    "out of an internal network": Probe("hidden", "get $MACHINE 8081", NO),
    "from a VPN container": Probe("tunneled", "get named", "named"),
    "from behind a VPN": Probe("torrent", "get named; get localhost 81", "named vpn"),
    "to behind a VPN": Probe("web", "get vpn", "torrent"),
    "past a VPN": Probe("torrent", "get $MACHINE 8081", NO),
    "service of another project": Probe("web", "get pg 5432", "pg"),
    "container of another project": Probe("web", "get probes-db-pg-1 5432", "pg"),
    "another project, from outside its network": Probe("named", "address pg", NO),
    # ports
    "published port": Probe("named", "get $MACHINE 8081", "web"),
    "own published port": Probe("web", "get $MACHINE 8081", "web"),
    "port on loopback": Probe("named", "get $MACHINE 8082", NO),
    "closed port": Probe("web", "probe get named 81 2>&1 | has refused", "yes"),
}


@contextmanager
def upstream(machine: Machine) -> Iterator[None]:
    """The name server of the site.  It knows every name below ``wild.test``, and no other."""
    with in_network(machine.process):
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    stopped = threading.Event()

    def serve() -> None:
        while not stopped.is_set():
            with suppress(OSError):
                data, client = server.recvfrom(512)
                response = dns.message.make_response(dns.message.from_wire(data), recursion_available=True)
                (question,) = response.question
                if not question.name.to_text().endswith(".wild.test."):
                    response.set_rcode(dns.rcode.NXDOMAIN)
                elif question.rdtype == dns.rdatatype.A:
                    response.answer.append(dns.rrset.from_text(question.name, 0, "IN", "A", WILDCARD))
                server.sendto(response.to_wire(), client)

    with server:
        server.bind((machine.address, 53))
        server.settimeout(0.1)
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()


class Side:
    """The project ``probes`` on one machine."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        containers = Containers(machine, "probes")
        self._ids = {name: containers.id_of(f"{name}@1") for name in {probe.service for probe in PROBES.values()}}
        self._peer = machine.ok("docker", "exec", self._ids["web"], "hostname").strip()

    def answer(self, probe: Probe, expected: str) -> str:
        """The output of a probe, which is repeated for a while if it is not the expected one."""
        variables = f"MACHINE={self._machine.address} PEER={self._peer}"
        words = ("docker", "exec", self._ids[probe.service], "sh", "-c", f"{variables}{_TOOLS}{probe.script}")
        answers = []

        def is_expected() -> bool:
            answers.append(" ".join(self._machine.run(*words).stdout.split()))
            return answers[-1] == expected

        with suppress(Timeout):
            wait_until("the expected answer", is_expected, seconds=3.0, look_s=1.0)
        return answers[-1]


@pytest.fixture(scope="module")
def projects(site: Site) -> Iterator[list[Project]]:
    """Both run under Compose on the client, and under Argosy on its machine."""
    made = [Project(site, name) for name in ("probes-db", "probes")]
    for project in made:
        compose_on(site.client, project.folder, "up", "--wait")
        print(project.deploy())
    yield made
    for project in reversed(made):
        compose_on(site.client, project.folder, "down", "--timeout", "0")
        project.run(0, "remove")


def test_each_probe_has_the_same_answer_or_a_documented_one(site: Site, projects: list[Project]) -> None:
    compose, argosy = Side(site.client), Side(site[1])
    wrong = []
    with upstream(site.client):
        for name, probe in PROBES.items():
            expected = (probe.under_compose, probe.under_argosy or probe.under_compose)
            found = (compose.answer(probe, expected[0]), argosy.answer(probe, expected[1]))
            if found != expected:
                wrong.append(f"{name}: Compose and Argosy answer {found}, not {expected}")
    assert not wrong, "\n".join(wrong)
    assert "nothing to change" in projects[1].deploy()


@pytest.mark.slow("It adds little to the merge check.")
def test_the_manual_has_each_difference() -> None:
    different = (
        Difference(probe.service, f"probe: {name}", probe.under_compose, probe.under_argosy)
        for name, probe in PROBES.items()
        if probe.under_argosy
    )
    assert not unexplained(different)
    manual = MANUAL.read_text()
    assert [reason for reason in REASONS if reason.documented_as not in manual] == []


def _receives_datagrams(machine: Machine, sender: Machine) -> bool:
    """Whether the container of ``probes-dns`` gets what is sent to port 53 of its machine."""
    with in_network(machine.process_of(Containers(machine, "probes-dns").id_of("dns@1"))):
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with in_network(sender.process):
        client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with server, client:
        server.bind(("", 53))
        server.settimeout(30)
        client.sendto(b"query", (machine.address, 53))
        return server.recv(512) == b"query"


def test_a_name_server_publishes_port_53_while_containers_still_resolve(site: Site, projects: list[Project]) -> None:
    project = Project(site, "probes-dns")
    compose_on(site.client, project.folder, "up", "--wait")
    try:
        project.deploy()
        for machine, other in ((site.client, site[1]), (site[1], site.client)):
            for sender, address in ((other, machine.address), (machine, "127.0.0.1")):
                assert sender.ok("curl", "-qsS", "--noproxy", "*", f"http://{address}:53/").startswith("dns")
            assert _receives_datagrams(machine, other)
        assert projects[1].answer("web", "named") == "named"
        on_docker0 = ("docker", "run", "--rm", "--dns", site.address_of("probes-web").rpartition(".")[0] + ".1")
        assert site[1].ok(*on_docker0, "argosy.test/musl:1", "probe", "lookup", "web.probes.internal")
    finally:
        compose_on(site.client, project.folder, "down", "--timeout", "0")
        project.run(0, "remove")
