"""The members of the cluster as etcd shows them, and changes of membership with etcd's errors."""

from __future__ import annotations

import json
import secrets
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from actors.replica.messages import ChangeConfig, MemberInfo, ReplicaStatus
from argosy_core.rules.store_endpoint import ENDPOINT
from kernel.errors import Grpc
from kernel.util.host_port import join_host_port

from .http.request import HttpError
from .v3.convert import V3Error

#: Ends the id of a member that was added as a learner, and so waits to be promoted.  Clients do not see this part.
LEARNER_SUFFIX = "-learner"


class Member(NamedTuple):
    """One member; ``id`` is its machine id."""

    id: str
    name: str
    peer_urls: list[str]
    client_urls: list[str]
    learner: bool

    @property
    def hex(self) -> str:
        """The id that etcd's users see: 64 bits in hexadecimal."""
        return self.id[:16]

    @property
    def number(self) -> int:
        """The same as a number."""
        return number_of(self.id)


class MemberError(HttpError):
    """A change that cannot be made, as v2 refuses it; ``v3`` is v3's refusal."""

    def __init__(self, status: int, grpc: int, text: str, v2_text: str = "") -> None:
        super().__init__(status, v2_text or text)
        self.v3 = V3Error(grpc, text)


@lru_cache(maxsize=64)  # the header of each answer has two
def number_of(ident: str) -> int:
    """A member's or cluster's id as v3 shows it."""
    try:
        return int(ident[:16], 16)
    except ValueError:
        return 0


def members_of(status: ReplicaStatus, secure: bool) -> list[Member]:
    """All members, by id."""
    scheme = "https" if secure else "http"
    out = []
    for ident, (name, address, urls) in sorted(status.info.items()):
        peers = [f"{scheme}://{address}"] if address else []
        clients = [url for url in urls.split(",") if url]
        out.append(Member(ident, name, peers, clients, ident in status.learners))
    return out


def as_one_member(status: ReplicaStatus, cluster_id: str) -> ReplicaStatus:
    """Return the status that a container sees: one member at its own endpoint, which has the cluster's id.

    That member leads as long as the cluster has a leader.
    """
    return replace(
        status,
        id=cluster_id,
        leader=cluster_id if status.leader else "",
        voters=[cluster_id],
        learners=[],
        info={cluster_id: MemberInfo("argosy", "", ENDPOINT)},
        active=[],
        match={},
    )


def urls_for(member: Member, has_tls: bool) -> list[str]:
    """The client URLs for a caller: one with TLS is never sent to a URL without."""
    same = [url for url in member.client_urls if url.startswith("https:") == has_tls]
    return same if same or has_tls else member.client_urls


def find(members: list[Member], hexadecimal: str) -> Member:
    """The member with this id; raises :class:`MemberError`."""
    for member in members:
        if member.hex == hexadecimal.lower().rjust(16, "0"):
            return member
    raise MemberError(404, Grpc.NOT_FOUND, f"No such member: {hexadecimal}")


def address_of(urls: list[str]) -> str:
    """The transport address in peer URLs; raises :class:`MemberError`."""
    if not urls:
        raise _bad_url("no valid URLs given")
    if len(urls) > 1:
        raise MemberError(400, Grpc.INVALID_ARGUMENT, "a member has exactly one peer URL here")
    try:
        parts = urlsplit(urls[0])
        port = parts.port
    except ValueError as error:
        raise _bad_url(f"parse {json.dumps(urls[0])}: {error}") from None
    if parts.scheme not in ("http", "https"):
        raise _bad_url(f"URL scheme must be http or https: {urls[0]}")
    if not parts.hostname or port is None:
        raise _bad_url(f'URL address does not have the form "host:port": {urls[0]}')
    if parts.path:
        raise _bad_url(f"URL must not contain a path: {urls[0]}")
    return join_host_port(parts.hostname, port)


def _bad_url(v2_text: str) -> MemberError:
    return MemberError(400, Grpc.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid", v2_text)


def _refuse_taken(members: list[Member], address: str, but: str = "") -> None:
    for member in members:
        if member.id != but and any(url.endswith("://" + address) for url in member.peer_urls):
            raise MemberError(
                409, Grpc.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists", "membership: peerURL exists"
            )


def addition(members: list[Member], urls: list[str], needs_token: bool, is_learner: bool = False) -> ChangeConfig:
    """Add a member that will start later; it votes when it has caught up, or as a learner when it is promoted."""
    if needs_token:
        raise MemberError(
            403, 9, "a host joins this cluster with a token and gets a certificate: 'argosy cluster token'"
        )
    address = address_of(urls)
    _refuse_taken(members, address)
    return ChangeConfig("add_learner", secrets.token_hex(8) + (LEARNER_SUFFIX if is_learner else ""), ("", address, ""))


def update(members: list[Member], member: Member, urls: list[str]) -> ChangeConfig:
    """Give a member another peer URL."""
    address = address_of(urls)
    _refuse_taken(members, address, member.id)
    return ChangeConfig("update", member.id, (member.name, address, ",".join(member.client_urls)))


def removal(members: list[Member], member: Member) -> ChangeConfig:
    """Remove a member, unless it is the last that votes."""
    voters = [m for m in members if not m.learner]
    if voters == [member]:
        raise MemberError(
            409, Grpc.FAILED_PRECONDITION, "etcdserver: re-configuration failed due to not enough started members"
        )
    return ChangeConfig("remove", member.id)
