"""A host that runs only the store, as the program ``etcd`` starts it: its settings, and how it becomes a member.

Ids are derived as in etcd, from the cluster's token and a peer's address, so that the founding members need not
talk to each other before they start.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from actors.operator.verbs import cluster as cluster_verbs
from actors.replica.state import PeerSettings
from argosy.drivers.machine import service_manager
from argosy.gateway.http.tls import ClientTls
from argosy.gateway.members import LEARNER_SUFFIX
from argosy.gateway.settings import ApiSettings
from transport.client import Client, ClientTimeout, Credentials, UnreachableError
from transport.errors import RemoteError
from transport.peer_tls import PeerTls

from .config import HostConfig
from .membership import HostError, Membership, write_founding

#: Seconds that a starting member waits for the answer of another one.
ASK_S = 1.0
#: The same for a member that was added, which cannot start without an answer.
JOIN_S = 10.0


@dataclass(frozen=True, slots=True)
class StoreOnly:
    """The settings of a host that has the store and no fleet."""

    settings: PeerSettings
    urls: str  # the client URLs that this member advertises, separated by commas
    api: ApiSettings = field(default_factory=ApiSettings)
    #: where it listens for other members; by default at the address that it advertises
    peer_addresses: tuple[str, ...] = ()
    peer_tls: PeerTls | None = None
    client_tls: ClientTls | None = None
    #: the addresses that serve only metrics and health, each with whether it has TLS
    metrics_addresses: tuple[tuple[str, bool], ...] = ()


def found(
    config: HostConfig, folder: Path, founders: dict[str, str], token: str, tls: PeerTls | None = None
) -> Membership:
    """Become a founding member of a new cluster; ``founders``: peer addresses by name.  Raises :class:`HostError`."""
    cluster = _digest(token)
    machine = _digest(cluster, config.transport)
    for status in _statuses_of_others(config, founders, tls, [], ASK_S):
        _check_is_new(machine, folder, status)
    members = {_digest(cluster, address): (name, address, "") for name, address in founders.items()}
    write_founding(folder, members, frozenset(members))
    membership = Membership(machine, cluster, secure=False)
    membership.save(folder)
    return membership


def join(config: HostConfig, folder: Path, peers: dict[str, str], tls: PeerTls | None = None) -> Membership:
    """Become the member that was added to a running cluster with this host's address.  Raises :class:`HostError`."""
    own = config.transport
    failures: list[str] = []
    statuses = list(_statuses_of_others(config, peers, tls, failures, JOIN_S))
    if not statuses:
        raise HostError(
            "; ".join(["--initial-cluster-state existing: no other member answers", *failures])
            + ". If they run etcd itself, Argosy cannot join them: move with 'argosy cluster snapshot restore'"
        )
    status = max(statuses, key=lambda one: one["commit_index"])
    spellings = (own, own.replace("127.0.0.1:", "localhost:"))
    added = [member["id"] for member in status["members"] if member["address"] in spellings]
    if not added:
        url = f"{'https' if tls else 'http'}://{own}"
        raise HostError(f"--initial-cluster-state existing: no member was added with the peer URL {url}")
    for one in statuses:
        _check_is_new(added[0], folder, one)
    seeds = {member["id"]: member["address"] for member in status["members"] if member["id"] != added[0]}
    wants_vote = not added[0].endswith(LEARNER_SUFFIX)
    membership = Membership(added[0], status["name"], secure=False, wants_vote=wants_vote, seeds=seeds)
    membership.save(folder)
    return membership


def _check_is_new(machine: str, folder: Path, status: dict[str, Any]) -> None:
    """A leader that knows entries in a member's log never sends them again.  Raises :class:`HostError`."""
    if any(member["id"] == machine and member["seen"] for member in status["members"]):
        raise HostError(
            f"member {machine[:16]} has already been bootstrapped, and {folder} is empty: a member that has "
            "lost its state must be removed and added again (--initial-cluster-state existing)"
        )


def _statuses_of_others(
    config: HostConfig, peers: dict[str, str], tls: PeerTls | None, failures: list[str], seconds: float
) -> Iterator[dict[str, Any]]:
    """Ask the other peers for the cluster's status, one at a time; those that do not answer add to ``failures``."""
    for name, address in peers.items():
        if name == config.name:
            continue
        try:
            client = Client([address], tls.client.context() if tls is not None else Credentials())
            status = client.ask(cluster_verbs.STATUS(), seconds)
            client.close()
        except (ClientTimeout, UnreachableError, RemoteError) as error:
            failures.append(f"{name}: {error}")
            continue
        yield status


def announce_readiness() -> None:
    """Tell systemd that clients are served, as sd_notify(3) does; the units of etcd have ``Type=notify``."""
    service_manager.notify("READY=1")


def _digest(*parts: str) -> str:
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]
