"""Keeps a monitor that cannot join the quorum from disrupting the other monitors, and from holding on to clients.

If its path drops large packets, its proposals arrive, but the votes for it do not, so it proposes forever.  And a
client takes the first monitor that lets it log in, which needs no quorum.

No election strategy prevents the first fault. So a host whose monitor is in no quorum pings the other monitors'
machines. If one answers only small pings, and the remaining monitors are a majority, the firewall refuses that one.
Stopping it instead would depend on the host of the broken machine, which cannot tell whether the others need it.

Against the second fault, the firewall admits only the machines of the other monitors while this monitor is in no
quorum, if one of those can be reached. No vote is lost that way.
"""

from __future__ import annotations

import json
import logging
import socket
import threading
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from enum import Enum, auto

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.storage.cluster import MONITOR_PORT, Member, Phase
from argosy_core.rules.storage.server_port import Setup

from ...network.check import SMALL_PING_BYTES, ping
from .admin_socket import ask_daemon
from .firewall import admit_clients, refuse_clients, refuse_monitors

logger = logging.getLogger("argosy.storage")

#: Seconds between two checks, and for each answer.  A ping is repeated several times meanwhile.
CHECK_S = 2.0
ANSWER_S = 1.0
#: Seconds after which a refused monitor gets another chance, in case TCP copes with a path that pings do not pass.
RETRY_S = 600.0
#: The socket option of Linux that reads a route's MTU, and the largest packet of IPv4.
_IP_MTU = 14
_PACKET_BYTES_MAX = 65535


class Route(Enum):
    """How another monitor can be reached."""

    WORKS = auto()
    DROPS_LARGE = auto()
    SILENT = auto()


def to_refuse(routes: Mapping[Member, Route]) -> set[Member]:
    """Choose among the other monitors.  None is refused unless this one has a majority without it."""
    votes = 1 + sum(route is Route.WORKS for route in routes.values())
    if 2 * votes <= 1 + len(routes):
        return set()
    return {member for member, route in routes.items() if route is Route.DROPS_LARGE}


class ElectionWatch:
    """It has its own thread, because it must need neither Ceph's quorum nor Argosy's."""

    def __init__(self, setup: Setup) -> None:
        #: The owner replaces it when the members change.
        self.setup = setup
        self._refused: set[Member] = set()
        self._retry_at = 0.0
        self._is_electing = False  # at the last check
        self._refuses_clients = False
        self._is_stopped = threading.Event()

    def start(self) -> None:
        """Keep checking until :meth:`stop`."""
        threading.Thread(target=self._run, name="storage-elections", daemon=True).start()

    def stop(self) -> None:
        """End the thread.  Its refusals expire by themselves."""
        self._is_stopped.set()

    def _run(self) -> None:
        while not self._is_stopped.wait(CHECK_S):
            try:
                self.check()
            except (NetworkError, OSError, RuntimeError) as error:  # it is repeated
                logger.warning("the paths between the storage's monitors were not checked: %s", error)

    def check(self) -> None:
        """Renew or end the refusals.  Nothing is sent to other machines while all is well.  It blocks."""
        own = self.setup.member
        was_electing = self._is_electing
        self._is_electing = own.is_monitor and is_electing(own)
        is_due = time.monotonic() < self._retry_at if self._refused else self._is_electing
        others = [one for one in self.setup.cluster.members if one.is_monitor and one.machine != own.machine]
        ready = [one for one in others if one.phase is Phase.READY and (is_due or self._is_electing)]
        with ThreadPoolExecutor(thread_name_prefix="storage-pings") as pool:
            routes = dict(zip(ready, pool.map(_probe, ready), strict=True))
        if self._is_stopped.is_set():
            return
        refused = to_refuse(routes) if is_due else set()
        if refused or self._refused:
            refuse_monitors([member.address for member in refused])
            self._note(refused)
        is_left_out = was_electing and self._is_electing and Route.WORKS in routes.values()
        self._turn_clients_away(others if is_left_out and is_electing(own) else [])

    def _turn_clients_away(self, monitors: list[Member]) -> None:
        """Send the clients to these other monitors, or with none admit them again."""
        if monitors:
            refuse_clients([member.address for member in monitors])
        elif self._refuses_clients:
            admit_clients()
        if bool(monitors) != self._refuses_clients:
            state = "is in no quorum, so its clients are refused" if monitors else "admits its clients again"
            logger.info("the storage's monitor on this machine %s", state)
        self._refuses_clients = bool(monitors)

    def _note(self, refused: set[Member]) -> None:
        for member in refused - self._refused:
            logger.warning(
                "the storage's monitor on %s is refused, because the path to it drops large packets; "
                "run 'argosy network check'",
                member.name,
            )
            self._retry_at = time.monotonic() + RETRY_S
        for member in self._refused - refused:
            logger.info("the storage's monitor on %s is admitted again", member.name)
        self._refused = refused


def is_electing(member: Member) -> bool:
    """Return whether this machine's monitor runs, and says that it is in no quorum."""
    with suppress(OSError, ValueError, KeyError):
        return json.loads(ask_daemon(f"mon.{member.daemon}", "mon_status"))["state"] not in ("leader", "peon")
    return False


def _probe(member: Member) -> Route:
    """The large pings come between two small ones, so that a machine that just leaves or returns counts as silent."""
    address = member.address
    with suppress(OSError):
        if not ping(address, SMALL_PING_BYTES, ANSWER_S):
            return Route.SILENT
        if ping(address, path_mtu(address), ANSWER_S):
            socket.create_connection((address, MONITOR_PORT), ANSWER_S).close()
            return Route.WORKS
        if ping(address, SMALL_PING_BYTES, ANSWER_S):
            return Route.DROPS_LARGE
    return Route.SILENT


def path_mtu(address: str) -> int:
    """Return the largest packet that this machine's routes send to an address."""
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.connect((address, MONITOR_PORT))
        return min(link.getsockopt(socket.IPPROTO_IP, _IP_MTU), _PACKET_BYTES_MAX)
