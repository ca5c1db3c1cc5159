"""Where the traffic for a service goes: the address and ports of an instance, from its endpoint record."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

from ..records import EndpointRecord
from .names_table import Instance, ServicePort

#: Ports of one instance that a virtual address leads to; a container with its own address is reached at all others too.
PORTS_MAX = 64
#: Instances whose ports differ, because Argosy chose them, are all reached at this one.
DEFAULT_PORT = 80


def is_routable(address: str) -> bool:
    """Whether packets for a virtual address can be sent to a machine's address.

    They cannot be sent to a host name or an IPv6 address, and must not be sent to one that means another thing on each
    machine.
    """
    try:
        parsed = IPv4Address(address)
    except ValueError:
        return False
    return not (
        parsed.is_loopback or parsed.is_link_local or parsed.is_multicast or parsed.is_reserved or parsed.packed[0] == 0
    )


def needs_bridge(record: EndpointRecord) -> bool:
    """Whether an instance is reached at the address of its machine's bridge, for lack of another."""
    return not record.container_address and not is_routable(record.address)


def instance_of(record: EndpointRecord, containers: IPv4Network | None, bridge: str = "") -> Instance | None:
    """The instance that a valid record describes; None if it cannot be reached.

    ``containers``: the range of the private network, if there is one.  ``bridge``: see :func:`needs_bridge`.
    """
    if record.fallback_for:  # Its check fails, and only the ingress may still use it.
        return None
    address = record.address
    has_own_address = containers is not None and bool(record.container_address)
    if containers is not None and has_own_address:
        address = record.container_address if IPv4Address(record.container_address) in containers else ""
    elif containers is not None and needs_bridge(record):
        address = bridge
    ports = _own_ports(record) if has_own_address else _machine_ports(record)
    if not address or not (ports or has_own_address):
        return None
    return Instance(
        machine=record.machine,
        address=address,
        ports=tuple(ports),
        has_own_address=has_own_address,
        is_withdrawn=record.withdrawal != 0,
        ignores_sites=record.ignores_sites is True,
    )


def _own_ports(record: EndpointRecord) -> list[ServicePort]:
    """The ports of a container with its own address: those on which it listens."""
    inner = {mapping.outer: mapping.inner for mapping in record.mappings if mapping.protocol == "tcp"}
    ports = [ServicePort(name, "tcp", (port := inner.get(number, number)), port) for name, number in record.ports]
    ports += [ServicePort("", mapping.protocol, mapping.inner, mapping.inner) for mapping in record.mappings]
    return _with_default(ports, [port for port in ports if port.name == "http"])


def _machine_ports(record: EndpointRecord) -> list[ServicePort]:
    """The ports of a process, or of a container that is reached through those that it publishes."""
    published = [mapping for mapping in record.mappings if mapping.outer]
    named = [ServicePort(name, "tcp", number, number) for name, number in record.ports]
    ports = named + [ServicePort("", mapping.protocol, mapping.inner, mapping.outer) for mapping in published]
    ports += [ServicePort("", mapping.protocol, mapping.outer, mapping.outer) for mapping in published]
    return _with_default(ports, [port for port in named if port.name == "http"] or named)


def _with_default(ports: list[ServicePort], defaults: list[ServicePort]) -> list[ServicePort]:
    """The ports without repetitions, and :data:`DEFAULT_PORT` for the first of ``defaults`` unless it is taken."""
    extra = [ServicePort("", "tcp", DEFAULT_PORT, port.target) for port in defaults[:1]]
    found: dict[tuple[str, int], ServicePort] = {}
    for port in ports[:PORTS_MAX] + extra:
        if port.number and port.target:
            found.setdefault((port.protocol, port.number), port)
    return list(found.values())
