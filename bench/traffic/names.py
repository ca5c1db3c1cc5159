"""Three machines that use thousands of services: how soon a change is applied, and how fast their resolver answers.

The instances of those services are on a fourth, hollow machine: they have real records, and run nothing.
"""

from __future__ import annotations

import os
import re
import select
import signal
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

from kernel.util.documents import dump_toml
from tests.real.network import clients, images
from tests.real.network.machine import Machine
from tests.real.network.site import Site

from ..lab import Lab, in_turns, median
from ..programs import ROOT
from ..table import Row
from ..waiting import PATIENCE_S, OverdueError, until
from .sites import rate_row, serving, three_voters

CHANGE_GOAL_MS, DNSMASQ_GOAL = 100.0, 0.7
_DNSMASQ_PORT = 5353
_HOLLOW = "[Service]\nExecStart=/bin/serve\n[X-Fleet]\nMachineMetadata=hollow=yes\n[X-Argosy]\nService=s%i\nPort=http\n"
_CHANGING = """\
[Unit]
StartLimitIntervalSec=0
[Service]
ExecStart={probe} serve $PORT
Restart=always
RestartSec=1s
[X-Argosy]
Port=http
"""
#: The protocol and the group in which the kernel announces transactions of nftables (linux/netfilter/nfnetlink.h).
_NETLINK_NETFILTER, _NFNLGRP_NFTABLES = 12, 7


@dataclass(frozen=True, slots=True)
class _Services:
    site: Site
    alone_ms: list[float]  # the times of changes before the other services existed
    addresses: dict[str, str]


@contextmanager
def _many_services(lab: Lab) -> Iterator[_Services]:
    lab.need("dnsperf")
    with three_voters(lab, None) as site:
        site.submit({"changing.service": _CHANGING.format(probe=images.probe()) + site.pinned_to(1)})
        site.ok("unit", "start", "changing")
        alone_ms = _changes(site, lab.effort.traffic.changes)
        count = lab.effort.traffic.services - 1
        lab.say(f"starting {count:,} more services")
        _start_hollow_machine(site)
        site.submit({"s@.service": _HOLLOW})
        site.ok("--timeout", "280", "unit", "start", f"s@{{1..{count}}}")
        names = [f"s{number}.internal" for number in range(1, count + 1)]
        (site.folder / "queries").write_text("".join(f"{name} A\n" for name in names))
        for machine in site.machines.values():
            until(f"{machine.name} follows all", partial(_follows_all, machine, count), 10 * PATIENCE_S)
        resolver = _resolver(site[1])
        yield _Services(site, alone_ms, {name: _address(site[1], name, resolver) for name in names})


def _start_hollow_machine(site: Site) -> None:
    home = site.folder / "hollow"
    home.mkdir()
    settings = {"name": "hollow", "data-dir": str(home), "role": "agent", "private-network": False}
    joining = {"join": (site.address(1),), "token": site.token("--role", "agent"), "metadata": {"hollow": "yes"}}
    (home / "host.toml").write_text(dump_toml(settings | joining))
    child = (sys.executable, "-m", "bench.fleets.hollow_child", "voter", str(home), str(site.folder / "journal"))
    site.client.spawn("env", "-C", str(ROOT), "setsid", *child)
    until("the hollow machine", lambda: "hollow" in site.ready())


def _follows_all(machine: Machine, count: int) -> bool:
    """Look up every name; whether the kernel then translates all of them."""
    machine.ok("dnsperf", "-s", _resolver(machine), "-d", "queries", "-n", "1", "-q", "50", seconds=10 * PATIENCE_S)
    return machine.ok("nft", "list", "table", "ip", "argosy-services").count("dnat to") > count


def _resolver(machine: Machine) -> str:
    return machine.ok("ip", "-4", "-brief", "address", "show", "argosy0").split()[2].partition("/")[0]


def _address(machine: Machine, name: str, resolver: str = "") -> str:
    return until(name, partial(clients.resolve, machine.process, name, 2.0, resolver or _resolver(machine)))[0]


def change(lab: Lab) -> list[Row]:
    """From the kill of an instance until the last of three kernels has a table without it."""
    services, sizes = lab.shared(_many_services), lab.effort.traffic
    taken, alone = _changes(services.site, sizes.changes), median(services.alone_ms)
    return [
        Row(
            f"one endpoint changes among {sizes.services:,} services -> applied on three machines",
            f"p50 {median(taken):.0f} ms, max {max(taken):.0f} ms",
            f"the only service: {alone:.0f} ms",
            f"{median(taken) / alone:.2f}x",
            f"p50 <= {CHANGE_GOAL_MS:g} ms",
            median(taken) <= CHANGE_GOAL_MS,
            data={"ms": taken, "ms alone": services.alone_ms},
        )
    ]


def _changes(site: Site, count: int) -> list[float]:
    (address,) = {_address(machine, "changing.internal") for machine in site.machines.values()}
    chain = f"service-{address}"
    taken = []
    for _ in range(count):
        for machine in site.machines.values():
            rules = partial(machine.ok, "nft", "list", "chain", "ip", "argosy-services", chain)
            until("the instance", lambda rules=rules: "dnat" in rules(), look_s=0.25)
        pid = site[1].ok("pgrep", "--full", f"^{images.probe()} serve").strip()
        with ExitStack() as stack:
            instance = stack.enter_context(_opened(site[1], pid))
            waiting = [stack.enter_context(_transactions(machine)) for machine in site.machines.values()]
            begun = time.perf_counter()
            signal.pidfd_send_signal(instance, signal.SIGKILL)
            while waiting:
                ready = select.select(waiting, [], [], PATIENCE_S)[0]
                if not ready:
                    raise OverdueError(f"{len(waiting)} machines have not applied the change")
                waiting = [one for one in waiting if one not in ready or f"{chain}\0".encode() not in one.recv(1 << 16)]
            taken.append((time.perf_counter() - begun) * 1000)
    return taken


@contextmanager
def _opened(machine: Machine, pid: str) -> Iterator[int]:
    """A descriptor for a process of a machine."""
    directory = os.open(machine.process / "root/proc" / pid, os.O_RDONLY)
    try:
        yield directory
    finally:
        os.close(directory)


def _transactions(machine: Machine) -> socket.socket:
    with clients.in_network(machine.process):
        link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER)
    link.bind((0, 1 << (_NFNLGRP_NFTABLES - 1)))
    return link


def answers(lab: Lab) -> list[Row]:
    """Answers per second over UDP, for the same names at the same address."""
    lab.need("dnsmasq")
    services = lab.shared(_many_services)
    machine = services.site[1]
    resolver, hosts = _resolver(machine), machine.disk / "hosts"
    hosts.write_text("".join(f"{address} {name}\n" for name, address in services.addresses.items()))
    options = "--keep-in-foreground --conf-file= --no-resolv --no-hosts --user=root --bind-interfaces"
    own = (f"--listen-address={resolver}", f"--port={_DNSMASQ_PORT}", f"--addn-hosts={hosts}")
    ports = {"argosy": 53, "dnsmasq": _DNSMASQ_PORT}

    def rate(name: str, seconds: float = lab.effort.load_s) -> float:
        report = machine.ok("dnsperf", "-s", resolver, "-p", str(ports[name]), "-d", "queries", "-l", f"{seconds:g}")
        good, took = re.search(r"NOERROR (\d+)", report), re.search(r"Run time \(s\):\s+(\S+)", report)
        return int(good[1]) / float(took[1]) if good and took else 0.0

    with serving(machine, "dnsmasq", *options.split(), *own):
        for name in ports:
            until(name, partial(rate, name, 1.0))
        rates = in_turns(lab.effort.rounds, ports, rate)
    return [rate_row(f"DNS answers, {len(services.addresses):,} names", rates, "dnsmasq", DNSMASQ_GOAL)]
