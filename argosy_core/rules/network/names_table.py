"""What one machine knows about services: the table from which its resolver answers and its kernel translates.

The host process sends it to the resolver, and saves it for its own successor.  Both may be of another version.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from ..records import Record


class ServicePort(NamedTuple):
    """A port of a service, and the port of one instance to which it leads."""

    name: str  # empty if Port= does not name it
    protocol: str
    number: int  # at the virtual address
    target: int


class Instance(Record, frozen=True, omit_defaults=True):
    """A healthy instance of a service."""

    machine: str
    address: str  # with the private network, an IPv4 address
    ports: tuple[ServicePort, ...] = ()
    has_own_address: bool = False  # all ports of the service lead to it, not only those listed
    is_withdrawn: bool = False  # it gets no new connections
    ignores_sites: bool = False  # it never counts as distant


class Service(Record, frozen=True, omit_defaults=True):
    """A service that this machine follows."""

    address: str = ""  # the virtual one; empty without the private network
    instances: tuple[Instance, ...] = ()
    distant: tuple[str, ...] = ()  # the machines of instances that are in distant sites

    @property
    def serving(self) -> list[Instance]:
        """The instances that may get new connections."""
        return [instance for instance in self.instances if not instance.is_withdrawn]

    @property
    def preferred(self) -> list[Instance]:
        """Those of them to which the virtual address leads: the distant ones only for lack of others."""
        serving = self.serving
        if not self.distant:
            return serving
        distant = set(self.distant)
        return [instance for instance in serving if instance.machine not in distant] or serving


class NetworkNames(Record, frozen=True, omit_defaults=True):
    """The names within the network of a ``.network`` file."""

    services: dict[str, tuple[str, ...]] = {}  # by alias
    addresses: dict[str, tuple[str, ...]] = {}  # of single containers, by alias
    #: the same for the containers of each application, by application and alias, even if a service has that alias
    by_application: dict[str, dict[str, tuple[str, ...]]] = {}

    def services_of(self, alias: str, application: str = "") -> tuple[str, ...]:
        """The services that have an alias; with an application, only its own."""
        services = self.services.get(alias, ())
        return tuple(name for name in services if name.endswith(f".{application}")) if application else services

    def addresses_of(self, alias: str, application: str = "") -> tuple[str, ...]:
        """The addresses of the single containers that have an alias; with an application, only of its own."""
        return (self.by_application.get(application, {}) if application else self.addresses).get(alias, ())


class Client(Record, frozen=True, omit_defaults=True):
    """A container on this machine's bridge, as the source of queries."""

    networks: tuple[str, ...] = ()
    is_internal: bool = False  # it must not reach the outside, not even through DNS
    servers: tuple[str, ...] = ()  # those of DNS=, which replace the machine's
    is_sealed: bool = False  # it resolves only the names of its networks
    application: str = ""  # whose names take precedence over those of others


class Scope(Record, frozen=True, omit_defaults=True):
    """Whom the resolver serves, and how much the table covers."""

    subnet: str = ""  # of this machine's containers
    ranges: tuple[str, ...] = ()  # of the private network
    clients: dict[str, Client] = {}  # by address
    is_complete: bool = False  # a service that is not in the table does not exist
    further: tuple[str, ...] = ()  # the machine's other subnets

    def subnet_of(self, address: str) -> str:
        """Return the machine's subnet that has an address, or an empty string."""
        stem = address.rpartition(".")[0] + "."
        return next((subnet for subnet in (self.subnet, *self.further) if subnet.startswith(stem)), "")


class Change(Record, frozen=True, omit_defaults=True):
    """New entries for a table; None stands for a service or network that does not exist, or is no longer followed."""

    scope: Scope | None = None
    services: dict[str, Service | None] = {}
    networks: dict[str, NetworkNames | None] = {}
    replaces_all: bool = False


class Table(msgspec.Struct):
    """The services and networks that a machine follows, by name."""

    scope: Scope = Scope()
    services: dict[str, Service] = {}
    networks: dict[str, NetworkNames] = {}

    def apply(self, change: Change) -> None:
        """Bring the table up to date."""
        if change.replaces_all:
            self.services = {}
            self.networks = {}
        self.scope = change.scope or self.scope
        for name, service in change.services.items():
            if service is None:
                self.services.pop(name, None)
            else:
                self.services[name] = service
        for name, network in change.networks.items():
            if network is None:
                self.networks.pop(name, None)
            else:
                self.networks[name] = network

    def virtual_addresses(self, network: str) -> frozenset[str]:
        """The addresses of the services that have a name in a network."""
        aliases = self.networks.get(network, NetworkNames()).services
        return frozenset(self.services.get(name, Service()).address for names in aliases.values() for name in names) - {
            ""
        }

    def as_change(self) -> Change:
        """The change that makes any table a copy of this one."""
        return Change(self.scope, dict(self.services), dict(self.networks), replaces_all=True)
