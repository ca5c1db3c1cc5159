"""Records of the addresses and ports at which units can be reached."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from kernel.util.host_port import join_host_port

from .base import Record
from .keys import ENDPOINTS, key_of
from .sides import name_on_side


class NamedPort(NamedTuple):
    """A port of a unit, with the name that ``Port=`` gives it."""

    name: str
    number: int


class PortMapping(NamedTuple):
    """A port on which a container listens, and the port of its machine that leads there; 0 if it is not published."""

    inner: int
    outer: int
    protocol: str  # tcp or udp


class EndpointRecord(Record, frozen=True):
    """Where a unit can be reached; it exists while the unit is up and not failing, bound to the machine's lease."""

    service: str
    unit: str
    machine: str  # its id
    fence: int  # of two copies of a unit, the one that was placed later has the higher number
    address: str  # a host name or an IP address
    ports: tuple[NamedPort, ...]  # those of Port=, in the order of the unit file; a container may have none
    #: the container's own address on the private network; empty if it has none
    container_address: str = ""
    #: the ports that a container publishes or exposes: those of the unit file in its order, then those of the image
    mappings: tuple[PortMapping, ...] = ()
    #: the port of each Route= by its host name and path; empty: the default port
    routes: dict[str, str] = {}
    #: not 0 while a planned stop waits for the traffic to leave; each withdrawal has another number
    withdrawal: int = 0
    #: stored only if true: it has routes, and runs without the lease until a successor takes its volumes away
    follows_storage: bool | msgspec.UnsetType = msgspec.UNSET
    #: stored only while its check fails: the routes that use it if they have no healthy instance, as with ``fail-open``
    fallback_for: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    #: stored only if true: its check is slower than its timeout, so routes use it only if they have no healthy instance
    is_slow: bool | msgspec.UnsetType = msgspec.UNSET
    #: stored only if true: it gets its share of the traffic of distant sites, too
    ignores_sites: bool | msgspec.UnsetType = msgspec.UNSET
    #: stored only if it is 1; see ``sides.py``
    side: int | msgspec.UnsetType = msgspec.UNSET
    #: stored only while a unit with routes is withdrawn: the seconds from its stop signal until it is killed
    stop_timeout: float | msgspec.UnsetType = msgspec.UNSET

    def offers(self, route: str) -> bool:
        """Return whether the unit has a route, and its health allows it to get the requests."""
        return route in self.routes and (not self.fallback_for or route in self.fallback_for)

    @property
    def local_name(self) -> str:
        """The name that tells it from the record of the same unit's other side."""
        return name_on_side(self.unit, self.side or 0)

    @property
    def key(self) -> bytes:
        """Where the record is stored."""
        return endpoint_key(self.service, self.machine, self.local_name)

    def addresses(self) -> dict[str, str]:
        """``HOST:PORT`` by the name of the port."""
        return {port.name: join_host_port(self.address, port.number) for port in self.ports}

    @property
    def announcement(self) -> str:
        """The value that ``Announce=`` writes: ``HOST:PORT`` of the first port."""
        return join_host_port(self.address, self.ports[0].number)


class EndpointName(NamedTuple):
    """The parts of the key of an endpoint record."""

    service: str
    machine: str
    unit: str  # its local name


def endpoints_prefix(service: str) -> bytes:
    """The prefix of the endpoint records of a service."""
    return key_of(ENDPOINTS, service, "")


def endpoint_key(service: str, machine: str, unit: str) -> bytes:
    """The key of a unit's endpoint record on a machine."""
    return key_of(ENDPOINTS, service, machine, unit)


def names_in_endpoint_key(key: bytes) -> EndpointName:
    """The reverse of :func:`endpoint_key`."""
    service, _, rest = key[len(ENDPOINTS) :].decode().partition("/")
    machine, _, unit = rest.partition("/")
    return EndpointName(service, machine, unit)
