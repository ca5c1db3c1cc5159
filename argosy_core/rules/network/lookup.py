"""What a DNS name means to a client, according to a machine's table.

Bare names are answered directly, because musl ignores search domains with Docker's ``ndots:0``. Unknown names below
``.internal`` are forwarded, because companies and clouds use that domain too.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, ip_address
from itertools import product
from typing import NamedTuple

from . import docker_names
from .names_table import Client, Instance, NetworkNames, Service, Table
from .ranges import bridge_address
from .resolv_conf import DOMAIN, NETWORKS_DOMAIN
from .services import is_name

#: ``instances.db.internal`` has the addresses of the instances.
INSTANCES = "instances"
#: Every resolver answers this name, with 127.0.0.1; no service can have it.
PROBE = f"_probe.{NETWORKS_DOMAIN}"
#: The name of the machine that a container runs on, at its address in the private network.
MACHINE = f"_machine.{DOMAIN}"
_SUFFIX = f".{DOMAIN}"
_REVERSE = ".in-addr.arpa"
#: What may precede the name of a service: a port as in RFC 2782, all instances, or the address of one.
_PREFIX = re.compile(
    rf"(?:_(?P<port>[^.]+)\._(?P<protocol>tcp|udp)|(?P<label>{INSTANCES}|\d+(?:-\d+){{3}}|[0-9a-f]{{4}}(?:-[0-9a-f]{{4}}){{7}}))\."
)


class Target(NamedTuple):
    """The content of an SRV record, and the address of its host; that is empty if the host is not in the domain."""

    host: str
    port: int
    address: str


@dataclass(frozen=True, slots=True)
class Found:
    """The records of a name."""

    addresses: tuple[str, ...] = ()
    targets: tuple[Target, ...] = ()
    #: whether the addresses are virtual, so that clients may keep them
    is_stable: bool = False
    #: the services whose changes can change the records
    services: tuple[str, ...] = ()
    #: the name of an address, for a reverse look-up
    pointer: str = ""


@dataclass(frozen=True, slots=True)
class Unknown:
    """The table lacks a service that the answer depends on, or a network of the client if ``service`` is empty."""

    service: str = ""
    #: whether the name may belong to somebody else, if there is no such service
    may_be_foreign: bool = False


@dataclass(frozen=True, slots=True)
class Absent:
    """The name does not exist."""


@dataclass(frozen=True, slots=True)
class Foreign:
    """The name is not Argosy's."""


Meaning = Found | Unknown | Absent | Foreign


def look_up(table: Table, client: Client, name: str) -> Meaning:
    """The meaning of a name in lower case, without the final dot.

    Aliases in the client's networks come first, and among them those of the client's own application.
    """
    if name in (PROBE, DOMAIN):
        return Found(("127.0.0.1",) if name == PROBE else ())
    if name == MACHINE and table.scope.subnet:
        return Found((bridge_address(table.scope.subnet),))
    if name.endswith(_REVERSE):
        return _reverse(table, client, ".".join(reversed(name.removesuffix(_REVERSE).split("."))))
    if name.endswith(f".{NETWORKS_DOMAIN}"):
        return _searched(table, client, name.removesuffix(f".{NETWORKS_DOMAIN}"))
    is_qualified = name.endswith(_SUFFIX)
    prefix = _PREFIX.match(name.removesuffix(_SUFFIX)) if is_qualified else None
    base = name.removesuffix(_SUFFIX)[prefix.end() if prefix else 0 :]
    is_local = is_qualified or "." not in name
    if not is_name(base):
        return Foreign()
    may_be_dockers = base.startswith(docker_names.TASKS) or "_" in base.rpartition(".")[2]
    if (is_local or may_be_dockers) and any(network not in table.networks for network in client.networks):
        return Unknown()
    if meaning := _of_alias(table, client, base, prefix):
        return meaning
    if prefix is None and base not in table.services and (meaning := _as_in_docker(table, client, base)):
        return meaning
    if not is_local:
        return Foreign()
    if client.is_sealed and base not in _neighbours(table, client):
        return Foreign() if base in table.services else Absent()
    return _records({base: table.services[base]}, prefix) if base in table.services else Unknown(base, True)


def _networks(table: Table, client: Client) -> list[NetworkNames]:
    return [table.networks[network] for network in client.networks if network in table.networks]


def _neighbours(table: Table, client: Client) -> set[str]:
    """The services that have a name in one of the client's networks."""
    return {name for network in _networks(table, client) for names in network.services.values() for name in names}


def _of_alias(table: Table, client: Client, alias: str, prefix: re.Match[str] | None) -> Meaning | None:
    networks = _networks(table, client)
    for owner in _owners(client):
        if names := [service for network in networks for service in network.services_of(alias, owner)]:
            return _of_services(table, names, prefix)
        if addresses := [address for network in networks for address in network.addresses_of(alias, owner)]:
            return Absent() if prefix else Found(tuple(dict.fromkeys(addresses)))
    return None


def _searched(table: Table, client: Client, name: str) -> Meaning:
    """The meaning of a name in the client's networks alone.  If they lack it, the client tries its next domain."""
    if any(network not in table.networks for network in client.networks):
        return Unknown()
    return _of_alias(table, client, name, None) or _as_in_docker(table, client, name) or Absent()


def _reverse(table: Table, client: Client, address: str) -> Meaning:
    """The name of an address in the client's networks.  It resolves to that address again."""
    if not _is_private(table, address):
        return Foreign()
    neighbours = _neighbours(table, client)
    for name in sorted(neighbours & table.services.keys()):
        service = table.services[name]
        if service.address == address:
            return Found(services=(name,), pointer=f"{name}{_SUFFIX}")
        if any(instance.has_own_address and instance.address == address for instance in service.instances):
            return Found(services=(name,), pointer=f"{_label(address)}.{name}{_SUFFIX}")
    unread = neighbours - table.services.keys()
    if unread and (suffixes := _suffixes_at(table, client, address)):
        # Many servers look up each client.  That must not make them follow every application of a shared network.
        unread &= {name for name in neighbours if name.endswith(suffixes)} or neighbours
    return Unknown(min(unread)) if unread and _may_be_neighbour(table, IPv4Address(address)) else Absent()


def _suffixes_at(table: Table, client: Client, address: str) -> tuple[str, ...]:
    """Return how the names of services end in the applications that have a container at an address."""
    return tuple(
        f".{application}"
        for network in _networks(table, client)
        for application, aliases in network.by_application.items()
        if any(address in addresses for addresses in aliases.values())
    )


def _may_be_neighbour(table: Table, address: IPv4Address) -> bool:
    """Return whether a private address is virtual, or even like those of the members of networks."""
    return int(address) % 2 == 0 or address not in IPv4Network(table.scope.ranges[0])


def _owners(client: Client) -> tuple[str, ...]:
    """The applications whose aliases are searched, in order.  The empty name stands for everybody's."""
    return (client.application, "") if client.application else ("",)


def _of_services(table: Table, names: Sequence[str], prefix: re.Match[str] | None) -> Meaning:
    missing = [service for service in names if service not in table.services]
    return Unknown(missing[0]) if missing else _records({one: table.services[one] for one in names}, prefix)


def _as_in_docker(table: Table, client: Client, name: str) -> Meaning | None:
    networks = {network: table.networks[network] for network in client.networks if network in table.networks}
    service = name.removeprefix(docker_names.TASKS)
    hosts = (name,) if "." in service else dict.fromkeys((name, service))  # tasks.example.com is no service's
    for owner, host in product(_owners(client), hosts):
        services, addresses = docker_names.meant_by(host, networks, owner)
        if services:
            return _of_services(table, services, None if host == name else _PREFIX.match(f"{INSTANCES}."))
        if addresses:
            return Found(addresses)
    return None


def _is_private(table: Table, text: str) -> bool:
    try:
        address = IPv4Address(text)
    except ValueError:
        return False
    return any(address in IPv4Network(addresses) for addresses in table.scope.ranges)


def _records(services: dict[str, Service], prefix: re.Match[str] | None) -> Found | Absent:
    names = tuple(services)
    instances = [(name, instance) for name, service in services.items() for instance in service.serving]
    if prefix is not None and prefix["port"]:
        targets = [
            _target(name, instance, port.target)
            for name, instance in instances
            for port in instance.ports
            if port.protocol == prefix["protocol"] and prefix["port"] in (port.name.lower(), str(port.number))
        ]
        return Found((), tuple(targets), services=names)
    if prefix is not None and prefix["label"] != INSTANCES:
        every = (instance.address for service in services.values() for instance in service.instances)
        address = next((address for address in every if _label(address) == prefix["label"]), "")
        return Found((address,), services=names) if address else Absent()
    targets = [_target(name, one, one.ports[0].target if one.ports else 0) for name, one in instances]
    usable = [service for service in services.values() if service.serving] or list(services.values())
    virtual = tuple(service.address for service in usable if service.address and prefix is None)
    own = tuple(dict.fromkeys(target.address for target in targets if target.address))
    return Found(virtual or own, tuple(targets), bool(virtual) and len(services) == 1, names)


def _target(service: str, instance: Instance, port: int) -> Target:
    label = _label(instance.address)
    return (
        Target(f"{label}.{service}{_SUFFIX}", port, instance.address) if label else Target(instance.address, port, "")
    )


def _label(address: str) -> str:
    """An IP address as a label; empty for a host name."""
    try:
        return "" if "%" in address else re.sub("[.:]", "-", ip_address(address).exploded)
    except ValueError:
        return ""
