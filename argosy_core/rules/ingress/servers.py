"""Where the ingress sends the requests for an instance, according to its endpoint record."""

from __future__ import annotations

import re
from collections.abc import Collection
from ipaddress import IPv6Address, ip_address

from kernel.util.host_port import PORT_MAX

from ..records import EndpointRecord
from . import offers

#: The port of a container that names none.
HTTP_PORT = 80


def target(endpoint: EndpointRecord, port: str) -> tuple[str, int] | None:
    """The host and port for a route's ``port=``; None if other machines cannot reach that port.

    A container on the private network is reached directly, which bypasses the engine's proxy and its NAT.
    """
    port = offers.read(port).port
    named = dict(endpoint.ports)
    mappings = [mapping for mapping in endpoint.mappings if mapping.protocol == "tcp" and mapping.inner]
    if re.fullmatch(r"[0-9]{1,5}", port) and 0 < int(port) <= PORT_MAX:
        inner = int(port)
    elif port or named:
        outer = named.get(port or endpoint.ports[0].name, 0)
        inner = next((mapping.inner for mapping in mappings if mapping.outer == outer), 0)
        if outer and inner and endpoint.container_address:
            return endpoint.container_address, inner
        return (endpoint.address, outer) if outer else None
    else:
        inner = mappings[0].inner if mappings else HTTP_PORT
    if endpoint.container_address:
        return endpoint.container_address, inner
    if mappings:
        outer = next((mapping.outer for mapping in mappings if mapping.inner == inner and mapping.outer), 0)
    else:
        outer = inner if named else 0
    return (endpoint.address, outer) if outer else None


def is_local(address: str, own: Collection[str]) -> bool:
    """Whether another machine's unit cannot have an IP address; ``own``: those of this machine's interfaces."""
    parsed = ip_address(address)
    parsed = (parsed.ipv4_mapped if isinstance(parsed, IPv6Address) else None) or parsed
    return parsed.is_loopback or parsed.is_unspecified or parsed.is_link_local or str(parsed) in own
