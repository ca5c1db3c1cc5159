"""Divides the ACME challenges of a host name between the cluster and a service that orders its own certificate.

Whoever answers challenges gets a certificate for every path, so a wildcard and a host name with two applications are
refused. The leader stores the token of its own order, and the ingresses answer only that one. Asking the service
first would let a service that answers every token block the cluster's renewals. If the ACME server asks an ingress
that is cut off from the store, the order fails and is repeated.

See docs/decisions/ingress.md#a-service-orders-its-own-certificate.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ..unitfile.ingress.routes import CHALLENGES, TLS, host_of, is_for_challenges
from .proxy import Layout

#: HAProxy's pattern for the path of a challenge (RFC 8555, 8.3).
TOKEN_PATH = f"^{CHALLENGES}/[A-Za-z0-9_-]{{1,256}}$"
#: What the tokens of the leader's probes begin with.
PROBE_PREFIX = "argosy-probe-"


def owner_of(service: str) -> str:
    """Return the application of a service, or else the service itself, as a message names it."""
    _, dot, name = service.rpartition(".")
    return f"the application {name}" if dot else f"the service {name}"


def owners(services: Iterable[tuple[str, str]]) -> dict[str, set[str]]:
    """Return the owners of each host name that has a route for challenges, given pairs of a route and its service."""
    pairs = list(services)
    found = {host_of(route): set[str]() for route, _ in pairs if is_for_challenges(route)}
    for route, service in pairs if found else ():
        if (host := host_of(route.removeprefix(TLS))) in found:
            found[host].add(owner_of(service))
    return found


def is_served(layout: Layout, route: str) -> bool:
    """Return False for a route for challenges whose host name is shared.  The ingress ignores it."""
    return not is_for_challenges(route) or host_of(route) in layout.tokens


def own_locations(layout: Layout) -> Iterator[str]:
    """Yield the beginnings of the locations at which the ingress answers for the cluster's account."""
    for host in {host_of(route) for route, has_tls in layout.routes.items() if has_tls}:
        if host not in layout.tokens:
            yield f"{host}{CHALLENGES}/"
            continue
        yield f"{host}{CHALLENGES}/{PROBE_PREFIX}"
        if token := layout.tokens[host]:
            yield f"{host}{CHALLENGES}/{token}/"
