"""The containers on a machine's bridge, and their addresses.  Pure.

An address tells every machine what kind of container has it: an even one belongs to a container that is confined to
the networks of its ``.network`` files, an odd one to a container that all others may reach.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network
from typing import Protocol

from kernel.util.host_port import is_loopback

from ..records import Record, key_of
from ..unitfile.container import networks
from ..unitfile.container.section import PrivateNetwork
from ..unitfile.spec import UnitSpec
from .port import Done, NetworkError, NetworkState
from .records import MEMBERS, MemberRecord

#: The number of addresses that a subnet has for each kind of container.
ADDRESSES_MAX = 126
#: The private network on a machine, as its record has it: ready (or the engine's networks stand in for it), not
#: enabled in the cluster, not allowed to this host, or enabled and not ready.
READY = "ready"
DISABLED = ""
FORBIDDEN = "forbidden"
BROKEN = "broken"
REASONS = {
    DISABLED: "the cluster has none; run 'argosy network enable'",
    FORBIDDEN: "this host does not set it up: it must run as root, and without --no-private-network",
    BROKEN: "it does not work on this machine; run 'argosy network status'",
}


class Attachment(Record, frozen=True):
    """A container on this machine's bridge; a pod has one for all its containers."""

    unit: str
    address: str = ""  # empty until it is chosen
    networks: tuple[PrivateNetwork, ...] = ()
    #: the servers that answer for names outside the cluster; empty: the machine's
    dns: tuple[str, ...] = ()
    #: it reaches nothing but the members of its networks
    is_internal: bool = False
    #: it is internal, and a firewall in its own namespace also keeps it from its machine
    is_sealed: bool = False
    #: empty if it belongs to none; None if version 0.5.0 has attached it
    application: str | None = None
    #: the DNS names of the services that it depends on; None if that is unknown, as for the containers of a pod
    dependencies: tuple[str, ...] | None = None

    @property
    def owner(self) -> str:
        """The application of the container; empty if it belongs to none."""
        if self.application is not None:
            return self.application
        return application_of(self.unit, [alias for network in self.networks for alias in network.aliases])

    @property
    def holder(self) -> str:
        """What must be equal for a container to take over another's address, and with it any late traffic."""
        return " ".join([self.owner, self.unit, *(network.name for network in self.networks)])

    def members(self, machine: str) -> dict[bytes, MemberRecord]:
        """Its records in the store, by key."""
        return {
            key_of(MEMBERS, network.name, machine, self.unit): MemberRecord(self.address, tuple(network.aliases))
            for network in self.networks
        }


@dataclass(frozen=True, slots=True)
class Attached:
    """Published on this host: all containers on its bridge.  A new one is listed before it starts."""

    containers: tuple[Attachment, ...]

    def dependencies(self) -> dict[str, set[str] | None]:
        """Return the services that each network's containers need in advance.  None stands for all of them.

        A seal lets no packet reach an address that it does not know, so it needs all.
        """
        found: dict[str, set[str] | None] = {}
        for container in self.containers:
            for network in container.networks:
                if container.is_sealed or container.dependencies is None:
                    found[network.name] = None
                elif (names := found.setdefault(network.name, set())) is not None:
                    names.update(container.dependencies)
        return found


class SavedAttachments(Record, frozen=True):
    """What the next host process must know."""

    containers: tuple[Attachment, ...] = ()
    #: the networks in which the store may have members of this machine
    networks: tuple[str, ...] = ()
    last_address: str = ""
    #: the free addresses that containers have had, in the order of their release
    released: tuple[str, ...] = ()
    #: the last :attr:`Attachment.holder` of each of them
    holders: dict[str, str] = {}


class Bridge(Protocol):
    """What a machine keeps about the containers on its bridge.  No method blocks."""

    #: as last passed to :meth:`save`, also by an earlier host process
    saved: SavedAttachments

    def save(self, saved: SavedAttachments, done: Done) -> None:
        """Write to disk, in the order of the calls."""

    def restore_ports(self, done: Done) -> None:
        """Load the rules that tie each port of the bridge to its address again."""

    def allow_peers(self, peers: Mapping[str, frozenset[str]]) -> None:
        """Replace the addresses that sealed containers may reach, by each container's own address."""


def application_of(unit: str, aliases: Collection[str]) -> str:
    """The application of a container, for records that do not name it; empty if it seems to have none.

    The unit of a service is named ``APP-SERVICE``, and the service's name is one of its aliases.
    """
    stem = unit.lower().removesuffix(".service").partition("@")[0]
    for name in (stem, stem.removesuffix("-pod")):
        if services := [alias for alias in aliases if name.endswith(f"-{alias}")]:
            return name.removesuffix(f"-{max(services, key=len)}")
    return ""


def needs_bridge(spec: UnitSpec) -> bool:
    """Whether a unit cannot run without the private network."""
    return spec.container is not None and bool(spec.container.private_networks)


def joins_bridge(spec: UnitSpec) -> bool:
    """Whether a unit gets an address of its own, if the cluster has a private network."""
    container = spec.container
    if container is None or container.pod:
        return False
    return needs_bridge(spec) or (
        not container.networks and bool(container.is_pod or spec.declared_service or spec.routes)
    )


def reserves_address(spec: UnitSpec) -> bool:
    """Whether a unit keeps one of the confined addresses, as a Compose service does.  A job returns its own."""
    return needs_bridge(spec) and joins_bridge(spec) and not spec.is_job


def readiness(state: NetworkState | None, host: str) -> str:
    """One of :data:`READY` and the others.  ``state``: None if the host, whose address is ``host``, has no such port.

    Machines with loopback addresses are all on one computer, so they share its engine.
    """
    if state is None:
        return READY if is_loopback(host) else FORBIDDEN
    if state.config is None:
        return DISABLED
    return READY if state.is_ready and not state.engine_problem else BROKEN


def refusal(spec: UnitSpec, network: str) -> str:
    """Why a unit cannot start on a machine with this :func:`readiness`; empty if it can."""
    if network == READY or not (joins_bridge(spec) if network == BROKEN else needs_bridge(spec)):
        return ""
    return f"it needs the private network, but {REASONS.get(network, REASONS[BROKEN])}"


def wanted_by(spec: UnitSpec) -> Attachment:
    """The attachment of a container, without an address."""
    container = spec.container
    assert container is not None
    joined = tuple(container.private_networks)
    is_sealed = container.is_sealed
    is_internal = bool(joined) and all(network.is_internal for network in joined) and not container.networks
    dns = tuple(container.dns)
    dependencies = None if container.is_pod else _dependencies(spec)
    return Attachment(
        unit=spec.name.full,
        address="",
        networks=joined,
        dns=dns,
        is_internal=is_internal or is_sealed,
        is_sealed=is_sealed,
        application=spec.application,
        dependencies=dependencies,
    )


def _dependencies(spec: UnitSpec) -> tuple[str, ...]:
    """Return the default names of the services of the units that a unit is related to."""
    units = [unit for related in spec.related.values() for unit in related]
    names = {unit.removesuffix(".service").partition("@")[0].lower() for unit in units}
    if application := spec.application:
        names = {f"{name.removeprefix(f'{application}-')}.{application}" for name in names}
    return tuple(sorted(names))


def is_confined(address: str) -> bool:
    """Whether an address of the private network is that of a container in the networks of ``.network`` files."""
    return int(IPv4Address(address)) % 2 == 0


def next_address(subnet: str, confined: bool, taken: Collection[str], last: str, further: Sequence[str] = ()) -> str:
    """The first free address of a kind after ``last``, so that none is used again soon; raises ``NetworkError``.

    The first address of a subnet is the bridge's, and the last one the probe's.
    """
    usable = _usable((subnet, *further), confined)
    later = usable[bisect_right(usable, IPv4Address(last), key=IPv4Address) :] if last else ()
    free = next((host for host in later + usable if host not in taken), "")
    if not free:
        kind = "with" if confined else "without"
        raise NetworkError(
            f"addresses_max: this machine has addresses for {len(usable)} containers {kind} .network files"
        )
    return free


def longest_unused(
    subnet: str,
    confined: bool,
    taken: Collection[str],
    last: str,
    released: Sequence[str],
    own: Sequence[str] = (),
    further: Sequence[str] = (),
) -> str:
    """Return the free address that is least likely to get another container's traffic from machines that lag.

    ``own`` is the part of ``released`` that the same unit had last.  A unit alternates between two addresses, so it
    neither uses up the unused ones, nor inherits its predecessor's failed checks.  It gets the address of another unit
    only if nothing else is free.  Raises ``NetworkError``.
    """
    free = set(_usable((subnet, *further), confined)).difference(taken)
    if len(free.intersection(own)) > 1 or (free and free.issubset(released)):
        return next(address for address in (*own, *released) if address in free)
    return next_address(subnet, confined, {*taken, *released}, last, further)


def is_full(subnets: tuple[str, ...], confined: bool, taken: set[str]) -> bool:
    """Return whether these subnets have no free address of a kind."""
    return taken.issuperset(_usable(subnets, confined))


@lru_cache(8)
def _usable(subnets: tuple[str, ...], confined: bool) -> tuple[str, ...]:
    hosts: list[int] = []
    for network in sorted(map(IPv4Network, subnets)):
        base = int(network.network_address)
        hosts += range(base + (2 if confined else 3), base + network.num_addresses - 2, 2)
    return tuple(str(IPv4Address(host)) for host in hosts)


def is_valid(record: MemberRecord) -> bool:
    """Whether a record that another machine has written can be used."""
    try:
        confined = is_confined(record.address)
    except ValueError:
        return False
    return (
        confined and len(record.aliases) <= networks.ALIASES_MAX and all(map(networks.ALIAS.fullmatch, record.aliases))
    )
