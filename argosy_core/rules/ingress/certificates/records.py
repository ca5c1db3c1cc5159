"""The stored certificates of the ingress, and which of them serves a host name.

A record describes a certificate.  Its chain and key are a secret whose name has a slash, so no unit file or
``argosy secret`` command can name it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum

from ...records import Record, key_of
from ...unitfile.ingress.route_options import RouteOptions
from ...unitfile.ingress.routes import Tls
from ..records import INGRESS

#: :class:`CertificateRecord` by source and name: ``acme/shop.example.com``.
CERTIFICATES = INGRESS + b"certificates/"
#: :class:`AuthorityRecord`.
AUTHORITY = INGRESS + b"authority"
#: :class:`AccountRecord`.
ACCOUNT = INGRESS + b"acme-account"
#: :class:`PauseRecord`.
PAUSE = INGRESS + b"acme-pause"
#: :class:`OrderRecord` by host name.
ORDERS = INGRESS + b"orders/"

#: The prefix of the names of all secrets of the ingress.
SECRETS_PREFIX = "ingress/"
#: The prefix of those that hold a certificate's chain and key.  Machines with an ingress read these, and no others.
BUNDLES = SECRETS_PREFIX + "certificates/"
#: The keys of the authority and of the ACME account, which never leave the voters.
AUTHORITY_KEY = SECRETS_PREFIX + "authority"
ACCOUNT_KEY = SECRETS_PREFIX + "acme-account"
#: The prefix of the keys of ACME orders that are under way.
ORDER_KEYS = SECRETS_PREFIX + "orders/"
#: The most certificates that operators may add, and the most bytes of one with its chain and key.
ADDED_MAX = 1000
BUNDLE_BYTES_MAX = 32_000
#: The lifetime of the authority for internal certificates.
AUTHORITY_DAYS = 20 * 365


class Source(StrEnum):
    """Who provides a certificate, in the order of preference."""

    OPERATOR = "operator"
    ACME = "acme"
    INTERNAL = "internal"


class CertificateRecord(Record, frozen=True, omit_defaults=True):
    """A certificate, without its key.  Times are in seconds since 1970."""

    source: Source
    name: str  # unique for each source
    hosts: tuple[str, ...]  # may have wildcards
    issuer: str  # for people
    fingerprint: str  # SHA-256 of the whole chain
    not_before: float
    not_after: float
    #: The fingerprint of the cluster's authority, or the URL of the ACME directory.  A change causes a renewal.
    origin: str = ""
    stored_at: float = 0.0
    renewal_id: str = ""  # its name at the ACME server (RFC 9773)
    renew_at: float = 0.0  # 0: only the operator replaces it
    ask_at: float = 0.0  # when to ask the ACME server again for the time of renewal; 0: never
    unused_since: float = 0.0  # 0 while a route needs it
    expired: bool = False  # the leader sets it, so that all machines change certificates together

    @property
    def id(self) -> str:
        """Source and name."""
        return f"{self.source}/{self.name}"

    @property
    def key(self) -> bytes:
        """The key of this record."""
        return key_of(CERTIFICATES, self.id)

    @property
    def secret(self) -> str:
        """The name of the secret with the chain and the key, in PEM."""
        return BUNDLES + self.id


class AuthorityRecord(Record, frozen=True):
    """The authority that signs internal certificates.  Hosts and clients of the cluster do not trust it."""

    certificate: str  # in PEM
    fingerprint: str
    not_after: float

    @property
    def created_at(self) -> float:
        """The time at which it was made.  A clock that shows an earlier one is behind."""
        return self.not_after - AUTHORITY_DAYS * 86400.0


class AccountRecord(Record, frozen=True):
    """The cluster's ACME account; one key serves for all ACME servers."""

    thumbprint: str  # RFC 7638, in base64url


class PauseRecord(Record, frozen=True):
    """An ACME server has asked for a pause."""

    directory: str
    until: float


class OrderRecord(Record, frozen=True, omit_defaults=True):
    """The attempts to get an ACME certificate for a host name; deleted when one succeeds."""

    directory: str
    settings: str  # a digest of the configuration: a correction ends the back-off
    next_at: float = 0.0  # the end of the back-off
    not_before: float = 0.0  # the server's Retry-After, which nothing overrides
    began_at: float = 0.0  # of the last attempt
    url: str = ""  # of the order that is under way; any leader can finish it
    token: str = ""  # of its challenge, if a service gets the other challenges of the host name
    outages: int = 0  # attempts in a row that the server did not answer
    refusals: int = 0  # orders in a row that failed
    refused_at: tuple[float, ...] = ()  # the last of them
    problem: str = ""  # of the last attempt
    doubt: str = ""  # why the leader did not reach the ingress by this name


def hosts_of(routes: Iterable[tuple[str, Tls]]) -> dict[str, Tls]:
    """The host names that need a certificate.  If the routes of one differ, ACME wins over the default and internal."""
    order = (Tls.ACME, Tls.DEFAULT, Tls.INTERNAL, Tls.NONE)
    hosts: dict[str, Tls] = {}
    for host, tls in routes:
        if order.index(tls) < order.index(hosts.get(host, Tls.NONE)):
            hosts[host] = tls
    return hosts


def certified(route: str, options: RouteOptions) -> str:
    """The name of a route as far as certificates are concerned.  Previews may share that of their domain."""
    host, slash, path = route.partition("/")
    return names_for(host)[1] + slash + path if options.has_wildcard_certificate else route


def names_for(host: str) -> tuple[str, str]:
    """The names by which a certificate may cover a host name: a wildcard stands for one label."""
    return host, "*." + host.partition(".")[2]


def choose(hosts: Mapping[str, Tls], records: Iterable[CertificateRecord]) -> dict[str, CertificateRecord]:
    """The certificate of each host name that has one.

    One that is valid wins, then the preferred source, then an exact name over a wildcard, then the later end.
    """
    by_host: dict[str, list[CertificateRecord]] = {}
    for record in records:
        for name in record.hosts:
            by_host.setdefault(name, []).append(record)
    sources = list(Source)
    chosen = {}
    for host, tls in hosts.items():
        ranked = [
            ((record.expired, sources.index(record.source), name != host, -record.not_after, record.name), record)
            for name in names_for(host)
            for record in by_host.get(name, ())
            if name == host or record.source is Source.OPERATOR  # that of a wildcard route goes with that route
            if not (record.source is Source.ACME and tls is Tls.INTERNAL)
        ]
        if ranked:
            chosen[host] = min(ranked, key=lambda pair: pair[0])[1]
    return chosen
