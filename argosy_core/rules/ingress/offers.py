"""What an endpoint record says about each of its routes: the port, and the terms on which it takes requests.

The terms follow the port after a mark, as in ``http!allow``.  If one route of an instance has options, all have the
mark.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ..unitfile.ingress.route_options import H2C, PROXY
from ..unitfile.ingress.routes import Route

_MARK = "!"
#: A route, and one of ``route_options.PROTECTIONS``.
Protection = tuple[str, str]


class Offer(NamedTuple):
    """A value of ``EndpointRecord.routes``."""

    port: str
    protocol: str
    protections: tuple[str, ...]  # also the terms of later versions, which this one can never meet


def write(routes: Sequence[Route]) -> dict[str, str]:
    """The routes of an endpoint record."""
    mark = _MARK if any(route.is_extended for route in routes) else ""
    return {
        route.name: route.port + mark + ",".join(filter(None, (route.options.protocol, *route.options.protections)))
        for route in routes
    }


def read(text: str) -> Offer:
    """The reverse of :func:`write`, for one route."""
    port, _, rest = text.partition(_MARK)
    terms = rest.split(",") if rest else []
    protocol = terms.pop(0) if terms and terms[0] in (H2C, PROXY) else ""
    return Offer(port, protocol, tuple(terms))


def required(routes: Mapping[str, str]) -> frozenset[Protection]:
    """What an ingress must enforce before it sends an instance any request."""
    return frozenset((route, kind) for route, text in routes.items() for kind in read(text).protections)
