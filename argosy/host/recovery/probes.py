"""Finds out whether machines that are said to be lost still answer.  The functions block."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from enum import Enum, auto

from argosy.drivers.ceph.servers.config import FIRST_PORT
from argosy_core.rules.cluster.lineage import LostMachine
from argosy_core.rules.storage.cluster import MONITOR_PORT, Member
from kernel.util.host_port import split_host_port
from transport.tls import identity_of

#: Seconds that a machine has to answer.
ANSWER_S = 3.0
#: Seconds that it has to accept the connection before a takeover, which probes several times. One packet may be lost.
ACCEPT_S = 1.5
#: The most machines that are probed at once.
_THREADS = 64


class Presence(Enum):
    """What was found at a machine's address."""

    NOTHING = auto()
    UNKNOWN = auto()  # the machine without its host process, or another that has been given its address
    HOST = auto()


def answering(machines: Collection[LostMachine], tls: ssl.SSLContext | None) -> list[str]:
    """Return the names of the machines whose hosts answer, without waiting long for those that are off."""
    return [machine.name for machine, found in probe_hosts(machines, tls, ACCEPT_S).items() if found is Presence.HOST]


def probe_hosts(
    machines: Collection[LostMachine], tls: ssl.SSLContext | None, accept_s: float = ANSWER_S
) -> dict[LostMachine, Presence]:
    """Recognize hosts by their certificates, whichever cluster they now claim to belong to."""
    ids = {machine.id for machine in machines}
    with ThreadPoolExecutor(_THREADS) as threads:
        found = threads.map(lambda machine: _probe_host(machine.address, ids, tls, accept_s), machines)
        return dict(zip(machines, found, strict=True))


def _probe_host(address: str, ids: Collection[str], tls: ssl.SSLContext | None, accept_s: float) -> Presence:
    try:
        connection = socket.create_connection(split_host_port(address), accept_s)
    except ConnectionRefusedError:
        return Presence.UNKNOWN
    except OSError, ValueError:
        return Presence.NOTHING
    with connection:
        if tls is None:
            return Presence.HOST
        try:
            connection.settimeout(ANSWER_S)
            with tls.wrap_socket(connection) as session:
                identity = identity_of(session.getpeercert())
        except TimeoutError:  # A stalled host accepts connections, and its units keep running.
            return Presence.HOST
        except OSError:
            return Presence.UNKNOWN
    return Presence.HOST if identity is not None and identity[0] in ids else Presence.UNKNOWN


def serving_members(own: Member, others: Sequence[Member]) -> set[str]:
    """Return the names of the members whose Ceph daemons answer.  Those outlive their host process."""
    targets = [(member, port) for member in others for port in (MONITOR_PORT, FIRST_PORT)]
    with ThreadPoolExecutor(_THREADS) as threads:
        found = threads.map(lambda target: _accepts(own, *target), targets)
        return {member.name for (member, _), accepts in zip(targets, found, strict=True) if accepts}


def _accepts(own: Member, other: Member, port: int) -> bool:
    """Nothing is sent unless the private network is up, because the source address exists only then."""
    try:
        socket.create_connection((other.address, port), ANSWER_S, source_address=(own.address, 0)).close()
    except OSError:
        return False
    return True
