"""The ports of a machine that a unit uses; no two units on one machine may use the same.  Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_address

from .container.section import ContainerSpec, Publish, port_number
from .spec import UnitSpec

#: Wildcard addresses; empty is the engine's default for a published port.
_ALL = ("", "0.0.0.0", "::")  # noqa: S104


@dataclass(frozen=True, slots=True)
class HostPort:
    """A port of a machine, at one address, or at all if that is empty."""

    number: int
    protocol: str = "tcp"
    address: str = ""

    def excludes(self, other: HostPort) -> bool:
        """Whether the two conflict."""
        if (self.number, self.protocol) != (other.number, other.protocol):
            return False
        return self.address == other.address or self.address in _ALL or other.address in _ALL

    def __str__(self) -> str:
        return str(self.number) if self.protocol == "tcp" else f"{self.number}/{self.protocol}"


def is_unbound(address: str) -> bool:
    """Whether a port with this address is open on all addresses of its machine."""
    return address in _ALL


def is_loopback_only(address: str) -> bool:
    """Return whether only its own machine can reach a port with this address."""
    try:
        return ip_address(address).is_loopback
    except ValueError:
        return False


def first_conflict(mine: list[HostPort], theirs: list[HostPort]) -> HostPort | None:
    """The first of one unit's ports that conflicts with one of another unit's."""
    if not theirs:
        return None
    exact = set(theirs)
    widest = {(port.number, port.protocol): port for port in sorted(theirs, key=lambda port: port.address in _ALL)}
    for port in mine:
        other = widest.get((port.number, port.protocol))
        if port in exact or (other is not None and port.excludes(other)):
            return port
    return None


def host_ports(spec: UnitSpec, ports: Mapping[str, int]) -> list[HostPort]:
    """The ports of a unit whose Port= have these numbers; 0 is not chosen yet.

    A container in a network of its own uses the ports it publishes, any other unit its Port=.
    """
    if spec.container is None or not spec.container.publish:
        return [HostPort(number) for number in ports.values() if number]
    return [outer for outer, _ in _published(spec.container, ports)]


def targets_of(container: ContainerSpec, ports: Mapping[str, int]) -> dict[HostPort, int]:
    """Return the container's own port for each port of the machine that it publishes."""
    return dict(_published(container, ports))


def tcp_targets(container: ContainerSpec, ports: Mapping[str, int]) -> dict[int, int]:
    """The TCP ports of the machine that a container publishes, each with the container's own port."""
    return {outer.number: inner for outer, inner in _published(container, ports) if outer.protocol == "tcp"}


def _published(container: ContainerSpec, ports: Mapping[str, int]) -> Iterator[tuple[HostPort, int]]:
    for port in container.publish:
        if number := _number(port, ports):
            yield HostPort(number, port.protocol, port.address), port.port


def _number(port: Publish, ports: Mapping[str, int]) -> int:
    is_named = port.host and not port.host.isdigit()
    return port_number(port.host, dict(ports)) if is_named else int(port.host or 0)


def reachable_port(port: Publish, ports: Mapping[str, int], address: str) -> int:
    """The port at a machine's address that leads to a published one; 0 if there is none, or the engine chooses it."""
    return _number(port, ports) if port.address in (*_ALL, address) else 0


def fixed_ports(spec: UnitSpec) -> list[HostPort]:
    """The ports that a unit uses on every machine."""
    return host_ports(spec, dict(spec.ports)) if spec.ports or spec.container is not None else []
