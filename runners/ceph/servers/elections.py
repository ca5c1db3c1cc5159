"""Keeps a monitor whose path drops large packets from disrupting the elections of the others.

Its proposals are small and arrive, but the votes for it are large and do not, so it proposes forever.  See
docs/decisions/storage.md#a-monitor-behind-a-broken-path-is-refused.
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

from fleet.network.port import NetworkError
from fleet.storage.cluster import MONITOR_PORT, Member, Phase
from fleet.storage.server_port import Setup

from ...network.check import SMALL_PING_BYTES, ping
from . import config
from .firewall import refuse_monitors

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
        refused: set[Member] = set()
        is_due = time.monotonic() < self._retry_at if self._refused else own.is_monitor and is_electing(own)
        if is_due:
            monitors = [one for one in self.setup.cluster.members if one.is_monitor and one.phase is Phase.READY]
            others = [one for one in monitors if one.machine != own.machine]
            with ThreadPoolExecutor(thread_name_prefix="storage-pings") as pool:
                refused = to_refuse(dict(zip(others, pool.map(_probe, others), strict=True)))
        if (refused or self._refused) and not self._is_stopped.is_set():
            refuse_monitors([member.address for member in refused])
            self._note(refused)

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
    with suppress(OSError, ValueError, KeyError), socket.socket(socket.AF_UNIX) as link:
        link.settimeout(ANSWER_S)
        link.connect(str(config.RUN_DIRECTORY / f"ceph-mon.{member.daemon}.asok"))
        link.sendall(b'{"prefix": "mon_status"}\0')
        with link.makefile("rb") as answer:
            length = int.from_bytes(answer.read(4))
            return json.loads(answer.read(length))["state"] not in ("leader", "peon")
    return False


def _probe(member: Member) -> Route:
    """The large pings come between two small ones, so that a machine that just leaves or returns counts as silent."""
    address = member.address
    with suppress(OSError):
        if not ping(address, SMALL_PING_BYTES, ANSWER_S):
            return Route.SILENT
        if ping(address, _mtu(address), ANSWER_S):
            socket.create_connection((address, MONITOR_PORT), ANSWER_S).close()
            return Route.WORKS
        if ping(address, SMALL_PING_BYTES, ANSWER_S):
            return Route.DROPS_LARGE
    return Route.SILENT


def _mtu(address: str) -> int:
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.connect((address, MONITOR_PORT))
        return min(link.getsockopt(socket.IPPROTO_IP, _IP_MTU), _PACKET_BYTES_MAX)
