"""What a unit's endpoint record contains, and which records other machines may rely on.

The record shares the transaction and the lease of the unit's state, so it costs no further log entry. A list kept by
the leader would cost a second write, and name a lost machine until the leader reacts.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from typing import NamedTuple

from msgspec import UNSET

from kernel.util.host_port import PORT_MAX

from .ingress import offers
from .network.records import NetworkConfig
from .records import EndpointRecord, NamedPort, PortMapping
from .unitfile.container.section import ContainerSpec
from .unitfile.host_ports import reachable_port
from .unitfile.ingress.routes import UNIT_ROUTES_MAX
from .unitfile.spec import UnitSpec

#: The ports of a container that its record lists.
MAPPINGS_MAX = 256
#: The longest stop timeout in a record, since JSON has no infinity.
_STOP_S_MAX = 86_400.0
_PROTOCOLS = ("tcp", "udp")
_HOST = re.compile(r"[A-Za-z0-9_.:%-]{1,253}")
_WORD = re.compile(r"[!-~]+")
_NAME = re.compile(r"[A-Za-z0-9:_.\\@-]{1,256}")


class Place(NamedTuple):
    """Where one run of a unit is."""

    machine: str  # its id
    address: str  # of the machine
    fence: int
    ports: Mapping[str, int]  # the numbers of Port=
    container_address: str = ""
    exposed: tuple[int, ...] = ()  # TCP ports, as the engine reports them
    follows_storage: bool = False  # as in its placement
    side: int = 0


def record_of(spec: UnitSpec, place: Place, withdrawal: int = 0) -> EndpointRecord | None:
    """The record of a unit that is up; None if there is no way to reach it."""
    mappings = _mappings(spec.container, place) if spec.container is not None else ()
    if not (place.ports or place.container_address or spec.routes or any(mapping.outer for mapping in mappings)):
        return None
    return EndpointRecord(
        service=spec.service,
        unit=spec.name.full,
        machine=place.machine,
        fence=place.fence,
        address=place.address,
        ports=tuple(NamedPort(name, number) for name, number in place.ports.items()),
        container_address=place.container_address,
        mappings=mappings,
        routes=offers.write(spec.routes),
        withdrawal=withdrawal,
        stop_timeout=min(spec.timeout_stop_sec, _STOP_S_MAX) if withdrawal and spec.routes else UNSET,
        follows_storage=True if place.follows_storage and spec.routes else UNSET,
        ignores_sites=UNSET if spec.prefers_site else True,
        side=place.side or UNSET,
    )


def fallback_routes(spec: UnitSpec) -> tuple[str, ...]:
    """Return the routes that may keep a unit in service while its check fails."""
    return tuple(route.name for route in spec.routes if route.options.fails_open)


def _mappings(container: ContainerSpec, place: Place) -> tuple[PortMapping, ...]:
    outer: dict[tuple[int, str], int] = {}  # by the container's own port
    for port in container.publish:
        inner = port.port, port.protocol
        outer[inner] = outer.get(inner) or reachable_port(port, place.ports, place.address)
    declared = [text.partition("/") for text in container.expose]
    exposed = [(int(number), protocol or "tcp") for number, _, protocol in declared if number.isdigit()]
    for inner in (*exposed, *((number, "tcp") for number in place.exposed)):
        outer.setdefault(inner, inner[0] if container.networks == ["host"] else 0)
    found = [PortMapping(inner, number, protocol) for (inner, protocol), number in outer.items()]
    return tuple(mapping for mapping in found if mapping.protocol in _PROTOCOLS)[:MAPPINGS_MAX]


def is_valid(record: EndpointRecord) -> bool:
    """Whether a record leads somewhere, and has nothing but names, addresses and ports in its fields."""
    names = (record.service, record.machine, record.unit, *(port.name for port in record.ports))
    numbers = [port.number for port in record.ports]
    numbers += [number for mapping in record.mappings for number in (mapping.inner, mapping.outer)]
    return (
        bool(record.ports or record.mappings or record.container_address or record.routes)
        and len(record.routes) <= UNIT_ROUTES_MAX
        and all(route in record.routes for route in record.fallback_for or ())
        and len(record.mappings) <= MAPPINGS_MAX
        and all(_WORD.fullmatch(name + port) for name, port in record.routes.items())
        and all(_NAME.fullmatch(name) for name in names)
        and all(0 <= number <= PORT_MAX for number in numbers)
        and all(mapping.protocol in _PROTOCOLS for mapping in record.mappings)
        and _HOST.fullmatch(record.address) is not None
        and (not record.container_address or _is_ipv4(record.container_address))
    )


def stays_in(record: EndpointRecord, subnet: str, config: NetworkConfig) -> bool:
    """Whether a valid record leads into the private network only within ``subnet``, which may be empty."""
    if record.container_address and not (subnet and _is_in(record.container_address, subnet)):
        return False
    return not any(_is_in(record.address, network) for network in (config.container_range, config.service_range))


def _is_in(host: str, network: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False  # a host name
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return (mapped or address) in ipaddress.IPv4Network(network)


def _is_ipv4(text: str) -> bool:
    try:
        ipaddress.IPv4Address(text)
    except ValueError:
        return False
    return True
