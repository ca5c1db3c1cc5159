"""WordPress while the database's machine is half dead: its kernel answers, but its services do not work.

Docker Swarm runs idle containers without volumes on the same machines, so its time ends with a container's start.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from typing import NamedTuple

from argosy.cli.demo.engine import SEARCH_PATH
from argosy.cli.demo.lab import cluster as machines
from argosy.cli.demo.lab.machine import Machine
from argosy.drivers.ceph.servers.config import FIRST_PORT, LAST_PORT
from argosy_core.rules.storage.cluster import MONITOR_PORT

from ..blog import running
from ..lab import Lab
from ..storage.machines import processes, send, stopped
from ..storage.visitors import until_published
from ..table import Row
from ..waiting import OverdueError, until
from . import stalls
from .stalls import RECOVERY_S

_ENGINE = r"(\S*/)?dockerd "
#: Seconds after which Swarm counts as not replacing a container.
_SWARM_S = 90.0
#: Seconds between two visitors.  PHP works off all requests of an outage afterwards, so more would measure its backlog.
_ARRIVAL_S = 2.0


@contextmanager
def _dropping(victim: Machine, everybody: Sequence[Machine], *conditions: str) -> Iterator[None]:
    """Packets between the victim and the other machines are dropped if they meet a condition."""
    chain = "add table ip fault; add chain ip fault in { type filter hook prerouting priority -500; }"
    others = [machine for machine in everybody if machine is not victim]
    with ExitStack() as stack:
        for receiver in everybody:
            senders = others if receiver is victim else [victim]
            cards = ", ".join((one.process / "root/sys/class/net/eth0/address").read_text().strip() for one in senders)
            rules = (f"add rule ip fault in ether saddr {{ {cards} }} {condition} drop" for condition in conditions)
            receiver.ok("nft", "; ".join([chain, *rules]))
            stack.callback(receiver.ok, "nft", "delete table ip fault")
        yield


def stuck(victim: Machine, _: Sequence[Machine]) -> AbstractContextManager[None]:
    """No process of the machine runs."""
    return stopped(victim)


def without_large_packets(victim: Machine, everybody: Sequence[Machine]) -> AbstractContextManager[None]:
    """As with a wrong MTU."""
    return _dropping(victim, everybody, "meta length gt 1000")


def without_storage(victim: Machine, everybody: Sequence[Machine]) -> AbstractContextManager[None]:
    """A firewall blocks the ports of Ceph's servers between this machine and the others; it needs plain routes."""
    ports = f"{{ {MONITOR_PORT}, {FIRST_PORT}-{LAST_PORT} }}"
    return _dropping(victim, everybody, f"tcp dport {ports}", f"tcp sport {ports}")


@contextmanager
def without_engine(victim: Machine, _: Sequence[Machine], signal: str = "TERM") -> Iterator[None]:
    """Docker ends, and is started again only afterwards.  With SIGKILL, its containers outlive it."""
    (engine,) = processes(victim, _ENGINE)
    command = (engine / "cmdline").read_text().rstrip("\0").split("\0")
    send(victim, signal, _ENGINE)
    try:
        yield
    finally:
        until("the end of the engine", lambda: not processes(victim, _ENGINE), RECOVERY_S, 0.5)
        victim.spawn("env", "-i", f"PATH={SEARCH_PATH}", *command, log="engine")
        until("the engine", lambda: victim.run("docker", "version").returncode == 0, RECOVERY_S, 1.0)


class _Fault(NamedTuple):
    what: str
    goal_s: float
    begin: Callable[[Machine, Sequence[Machine]], AbstractContextManager[None]]
    applies_to_swarm: bool = True


#: Large packets come last: afterwards, some of Ceph's connections stay in TCP's backoff for a while.
_FAULTS = (
    _Fault("stops all its processes", 30, stuck),
    _Fault("loses its Docker engine", 45, without_engine),
    _Fault("cannot reach Ceph's servers", 45, without_storage, applies_to_swarm=False),
    _Fault("drops large packets", 30, without_large_packets),
)


def failovers(lab: Lab) -> list[Row]:
    """The database's machine is stuck, drops large packets, or loses its storage or engine, until a visitor writes."""
    with running(lab) as demo:
        hosts = [demo.cluster.machines[name] for name in machines.NAMES]
        site, rows = stalls.Site(lab, demo.cluster, hosts, demo.session, demo.blogs, demo.post), []
        for fault in _FAULTS:
            site.await_health()
            victim, begun = site.home_of(stalls.DATABASE), time.monotonic()
            demo.steps._visitor().write(demo.steps.password)
            usual_s, begun = time.monotonic() - begun, time.monotonic()
            with fault.begin(victim, hosts):
                until("the fault's effect", partial(_is_struck, fault, victim), RECOVERY_S, 0.2)
                seconds = until_published(demo.steps, begun, _ARRIVAL_S)
            work = f"WordPress: the database's machine {fault.what} -> a visitor's write"
            note = f"without a fault {usual_s:.1f} s; load average {os.getloadavg()[0]:.1f}"
            lab.say(f"{work}: {seconds:.1f} s; {note}")
            rows.append(
                Row(work, f"{seconds:.1f} s", goal=f"<= {fault.goal_s:g} s", met=seconds <= fault.goal_s, note=note)
            )
        site.await_health()
        site.start_swarm()
        for row, fault in zip(rows, _FAULTS, strict=True):
            if fault.applies_to_swarm:
                row.peer = f"Docker Swarm, without a volume: {_of_swarm(site, fault)}"
        return rows


def _is_struck(fault: _Fault, victim: Machine) -> bool:
    """An engine that shuts down lets the database serve for another moment, which must not count as the recovery."""
    return fault.begin is not without_engine or not processes(victim, r"(\S*/)?(mariadbd|mysqld)\b")


def _of_swarm(site: stalls.Site, fault: _Fault) -> str:
    site.await_swarm()
    victim = site.machines[-1]
    others = site._replace(machines=site.machines[:-1])
    before, begun = others.starts(stalls.SWARM_LABEL), time.time()
    with fault.begin(victim, site.machines):
        try:
            started = until("a replacement", lambda: others.starts(stalls.SWARM_LABEL) - before, _SWARM_S, 2.0)
        except OverdueError:
            return f"not replaced within {_SWARM_S:g} s"
    return f"{min(started) - begun:.1f} s"
