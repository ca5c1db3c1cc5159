"""Verbs about join tokens and certificates."""

from __future__ import annotations

from msgspec import UNSET, Struct, UnsetType

from argosy_core.rules.volumes.returned import Return

from ..arguments import Arguments
from ..verb import Verb


class TokenArguments(Arguments, frozen=True):
    """``role``: voter or agent."""

    ttl_s: int = 3600
    role: str = "voter"


class JoinArguments(Arguments, frozen=True):
    """A machine that wants to join; ``request``: its signing request in PEM."""

    token: str
    name: str
    address: str
    url: str
    request: bytes
    role: str = ""
    machine: str | UnsetType = UNSET  # the id that a machine of an earlier version has chosen
    returns: Return | None = None  # if it was a member of a cluster that this one has replaced


class CertificateArguments(Arguments, frozen=True):
    """A certificate of this cluster, and a signing request that proves possession of its key."""

    certificate: bytes
    request: bytes


class ServerArguments(Arguments, frozen=True):
    """A machine's certificate and signing request, and the addresses and names by which clients reach it."""

    certificate: bytes
    request: bytes
    names: list[str]


class AuthorityArguments(Arguments, frozen=True):
    """``with_replaced``: also name the clusters that this one has replaced, which only a host with the store knows."""

    with_replaced: bool = False


class Authorities(Struct):
    """The certificates that a new machine is to trust, in PEM."""

    certificate: bytes
    cluster: str = ""
    version: str = ""
    replaced: list[str] = []  # the ids that the cluster had before its recoveries


class IssuedToken(Struct):
    """A join token, and the seconds for which it is valid."""

    token: str
    ttl_s: int


TOKEN = Verb("cluster.token", TokenArguments).answering(IssuedToken)
JOIN = Verb("join", JoinArguments)
AUTHORITY = Verb("authority", AuthorityArguments).answering(Authorities)
AUTHORITY_KEYS = Verb("authority.keys", CertificateArguments)
RENEW = Verb("certificate.renew", CertificateArguments)
SERVER = Verb("certificate.server", ServerArguments)
