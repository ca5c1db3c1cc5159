"""Finds a project's own proxy that receives the requests of other routes.

A browser reuses an HTTP/2 connection for every name that the certificate covers and that has the same address
(RFC 9113, section 9.1.1).  The ingress cannot see those requests inside a connection that it passes through.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from msgspec import Struct

from .certificates.records import names_for

#: Seconds that the inspection of one instance may take.
INSPECTION_S = 2.0


class OwnProxy(Struct, frozen=True):
    """An instance behind a ``tls:`` route."""

    host: str
    address: str
    expects_proxy_header: bool
    #: The host names of the HTTPS routes of other services.
    foreign_hosts: list[str]


def covered(hosts: Iterable[str], certified: Collection[str]) -> list[str]:
    """Return the hosts for which a certificate with these names is valid."""
    return [host for host in hosts if any(name in certified for name in names_for(host))]


def example_of(host: str) -> str:
    """Return a name that a client could ask for, given a host name or a wildcard."""
    return host.replace("*", "any")
