"""Keeps a machine's table of services: for its resolver, and for the translation of virtual addresses.

A machine follows a service from the first query for its name, or the first packet for its address, until the service
is gone or the machine reboots: a program may keep an address forever.  An entry is replaced only by what the store
says, so a host that has no quorum keeps the table that its predecessor saved.

It also follows the services in its containers' networks in advance.  In a large fleet, where every change would then
reach hundreds of machines, it does so only for their dependencies, and for sealed containers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.cluster.leases import FleetSize
from argosy_core.rules.container import throwaway
from argosy_core.rules.network.attachments import Attached
from argosy_core.rules.network.names_port import Demand
from argosy_core.rules.network.names_table import Change, Client, NetworkNames, Scope, Service
from argosy_core.rules.network.port import ForeignChange, NetworkState, TableLost
from argosy_core.rules.network.seal import VirtualAddresses
from argosy_core.rules.network.services import ADDRESSES, SERVICES, AddressRecord, is_name
from argosy_core.rules.network.translation import TABLE
from argosy_core.rules.records import key_of, name_in
from argosy_core.store.store import Item
from kernel.actor import Ref, handles
from kernel.defects import suppress_and_report
from metrics.sample import Sample

from ..agent.agent import Voters
from ..ports import Ports
from ..replica.messages import Range
from ..store_client import Mirror, StoreClient
from ..stored_geography import GeographyMirror
from .attachments import Memberships
from .departures import Departures
from .followed import EveryService, FollowedNetwork, FollowedService, NotRead
from .last_instances import LastInstances
from .translator import Translator

#: Services that one machine follows; and names and addresses that it looks for without having found them.
FOLLOWED_MAX = 4_096
SOUGHT_MAX = 256
#: Services that have watches of their own; a machine that uses more watches all at once, as an ingress does.
SINGLY_FOLLOWED_MAX = 128
#: That limit on an agent.  Its watches are cheap, whereas the endpoints of a whole fleet are not.
_STREAMED_MAX = 2_048
#: Services that are brought up to date in one turn.
BATCH_MAX = 256
#: In a cluster with at most so many services, voters follow all: a first lookup then needs no host process.
SMALL_CLUSTER_SERVICES = 256
#: Seconds for which a name that does not exist stays followed.
ABSENT_S = 10.0
#: Seconds before the kernel's table is loaded again after an error, and for a read of the store.
RETRY_S = 2.0
READ_S = 3.0
#: The source of the problem that the kernel does not translate virtual addresses.
TRANSLATION = "services"


@dataclass(frozen=True, slots=True)
class ThrowawayService:
    """Tell: put the service of a probe into a newly loaded table.  None removes it."""

    entry: Service | None


class ServiceNames(StoreClient):
    """The services and networks that this machine uses."""

    def __init__(self, ports: Ports, raft_ref: Ref, is_voter: bool, machine: str = "") -> None:
        super().__init__(raft_ref)
        assert ports.names is not None
        self._names = ports.names
        self._table = ports.names.table
        self._is_voter = is_voter
        self._machine = machine
        self._sites: GeographyMirror | None = None  # from when a service has instances to choose from
        self._state = NetworkState(is_known=ports.network is None)
        self._translator = Translator(self, ports.network) if ports.network is not None else None
        self._departures = Departures(self, ports.names)
        self._clients = self._table.scope.clients
        self._services: dict[str, FollowedService] = {}
        self._networks: dict[str, FollowedNetwork] = {}
        self._all: Mirror | None = None  # the records of all services, on a voter
        self._every: EveryService | None = None
        self._sought: dict[str, None] = {}  # followed names that the table lacks, the oldest first
        self._addresses: set[str] = set()  # whose names are being read
        self._stale_services: set[str] = set()
        self._stale_networks: set[str] = set()
        self._last = LastInstances(self, self._on_any_change)
        self._is_due = self._is_applying = False
        self._updates = 0
        self._throwaway: Service | None = None
        self._virtual = VirtualAddresses({})
        self._is_large: bool | None = None  # None until the size of the fleet is known
        self._sealed = self._sealed_networks()
        self._dependencies: dict[str, set[str] | None] = {}  # by network; None stands for all its services
        # The actor that admits containers already follows the members, on a machine that has it.
        has_attachments = ports.network is not None and ports.bridge is not None and ports.containers is not None
        self._members: Mapping[str, Mapping[bytes, Item]] | None = {} if has_attachments else None

    def on_start(self) -> None:
        """Continue with the saved table."""
        self.system.subscribe(NetworkState, self.actor_ref, replay=True)
        self.system.subscribe(Attached, self.actor_ref, replay=True)
        self.system.subscribe(Memberships, self.actor_ref, replay=True)
        self.system.subscribe(FleetSize, self.actor_ref, replay=True)
        self.system.subscribe(TableLost, self.actor_ref)
        self.system.subscribe(ForeignChange, self.actor_ref)
        self._publish_virtual_addresses()
        self._serve()
        if self._state.is_known:
            self._follow_table()

    def metrics(self) -> Iterator[Sample]:
        """The table, and the resolver's queries."""
        services = self._table.services.values()
        yield Sample("argosy_services_followed", len(services))
        yield Sample("argosy_services_unavailable", sum(not service.serving for service in services))
        yield Sample("argosy_service_updates", self._updates)
        yield Sample("argosy_service_connections_reset", self._departures.resets)
        for outcome, count in self._names.queries.items():
            yield Sample("argosy_dns_queries", count, (outcome,))

    # -- what the machine needs --------------------------------------------------------------------

    @handles(NetworkState)
    def _on_network(self, state: NetworkState) -> None:
        before = self._state
        self._state = state
        self._serve()
        if state.is_known and (not before.is_known or (state.config, state.subnets) != (before.config, before.subnets)):
            self._on_table_lost(TableLost(TABLE))
            self._follow_table()

    @handles(Attached)
    def _on_attached(self, message: Attached) -> None:
        self._clients = {
            container.address: Client(
                tuple(network.name for network in container.networks),
                container.is_internal,
                container.dns,
                container.is_sealed,
                container.owner,
            )
            for container in message.containers
        }
        self._sealed = self._sealed_networks()
        known = self._dependencies
        self._dependencies = message.dependencies()
        self._stale_networks.update(name for name, some in self._dependencies.items() if some != known.get(name, set()))
        self._follow_networks()

    def _sealed_networks(self) -> list[str]:
        return sorted({network for client in self._clients.values() if client.is_sealed for network in client.networks})

    @handles(Memberships)
    def _on_memberships(self, message: Memberships) -> None:
        known = self._members or {}
        self._members = message.by_network
        self._stale_networks.update(name for name, records in self._members.items() if records is not known.get(name))
        self._schedule()

    @handles(FleetSize)
    def _on_fleet_size(self, size: FleetSize) -> None:
        self._is_large = self._departures.is_large = size.is_large
        if size.is_large and self._all is not None:
            self.drop_mirror(self._all)
            self._all = None
        if self._state.is_known:
            self._follow_table()

    @handles(TableLost)
    def _on_table_lost(self, message: TableLost) -> None:
        if message.table == TABLE and self._translator is not None:
            self._translator.is_loaded = False
            self._schedule()

    @handles(ForeignChange)
    def _on_foreign_change(self, _: ForeignChange) -> None:
        if self._translator is not None and self._translator.has_pools:
            self._on_table_lost(TableLost(TABLE))

    @handles(ThrowawayService)
    def _on_throwaway(self, message: ThrowawayService) -> None:
        self._throwaway = message.entry
        self._follow(throwaway.NAME)
        if message.entry is not None:
            self._on_table_lost(TableLost(TABLE))

    def _serve(self) -> None:
        report = partial(self.system.problems.report, "resolver")
        self._names.serve(Demand(self.in_turn(self._on_name), self.in_turn(self._on_address), self.in_turn(report)))

    def _on_name(self, name: str) -> None:
        if not is_name(name):
            return
        if name not in self._services and len(self._sought) >= SOUGHT_MAX:
            self._give_up(next(iter(self._sought)))
        self._follow(name)
        if name not in self._table.services and name in self._services:
            self._seek(name)

    async def _on_address(self, address: str) -> None:
        if address in self._addresses or len(self._addresses) >= SOUGHT_MAX:
            return
        self._addresses.add(address)
        with suppress_and_report():  # the kernel reports the address again
            _, found = await self.ask(self.raft_ref, Range(key_of(ADDRESSES, address)), READ_S)
            for _, item in found:
                self._on_name(AddressRecord.load(item.value).name)
        self._addresses.discard(address)

    # -- following ---------------------------------------------------------------------------------

    def _follow_table(self) -> None:
        """Read everything that the table has, under the current configuration."""
        for name in sorted({*self._table.services, *self._services}):
            self._follow(name)
        self._follow_networks()
        self._stale_networks.update(self._networks)
        if self._is_voter and self._is_large is False and self._state.config is not None and self._all is None:
            self._all = self.mirror(SERVICES, lambda items: self._follow_all(), self._on_record)

    def _on_record(self, key: bytes, item: Item | None, before: Item | None) -> None:
        if self._is_small and item is not None:
            self._follow(name_in(SERVICES, key))
        elif not self._table.scope.is_complete:  # the cluster may have become small
            self._follow_all()
        self._schedule()

    def _follow_all(self) -> None:
        for key in self._all.items if self._all is not None and self._is_small else ():
            self._follow(name_in(SERVICES, key))
        self._schedule()

    @property
    def _is_small(self) -> bool:
        return self._all is not None and self._all.ready and len(self._all.items) <= SMALL_CLUSTER_SERVICES

    def _follow(self, name: str) -> None:
        if name not in self._services:
            is_full = len(self._services) - len(self._sought) >= FOLLOWED_MAX
            text = f"too many services: a machine can use {FOLLOWED_MAX} (followed_max); further names do not resolve"
            self.system.problems.report("services-max", text if is_full else "")
            if is_full:
                return
            is_new = name not in self._table.services
            self._services[name] = FollowedService(self, is_new, partial(self._mark, self._stale_services, name))
            if self._every is None and len(self._services) - len(self._sought) > self._singly_followed_max():
                self._every = EveryService(self, self._on_every_reset, self._on_any_change)
        self._mark(self._stale_services, name)

    def _singly_followed_max(self) -> int:
        return _STREAMED_MAX if isinstance(self.raft_ref.view, Voters) else SINGLY_FOLLOWED_MAX

    def _on_every_reset(self) -> None:
        self._stale_services.update(self._services)
        self._schedule()

    def _on_any_change(self, name: str) -> None:
        if name in self._services:
            self._mark(self._stale_services, name)

    def _seek(self, name: str) -> None:
        if name not in self._sought:
            self._sought[name] = None
            self.after(ABSENT_S, partial(self._give_up, name))

    def _give_up(self, name: str) -> None:
        """Stop following a name that has not turned out to exist."""
        if name in self._sought:
            del self._sought[name]
            if self._all is None or key_of(SERVICES, name) not in self._all.items:
                self._services.pop(name).stop()

    def _keep_following(self, names: list[str]) -> None:
        """Keep entries of the table up to date. A lookup may have sought them in vain while the kernel loaded them."""
        for name in names:
            self._sought.pop(name, None)
            if name not in self._services:
                self._follow(name)

    def _follow_networks(self) -> None:
        wanted = {network for client in self._clients.values() for network in client.networks}
        self._stale_networks |= (self._networks.keys() ^ wanted) | (self._table.networks.keys() - wanted)
        for network in sorted(self._networks.keys() - wanted):
            self._networks.pop(network).stop()
        for network in sorted(wanted - self._networks.keys()):
            mark = partial(self._mark, self._stale_networks, network)
            self._networks[network] = FollowedNetwork(self, network not in self._table.networks, mark)
        self._schedule()

    # -- applying ----------------------------------------------------------------------------------

    def _mark(self, stale: set[str], name: str) -> None:
        stale.add(name)
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_due:
            self._is_due = True
            if not self._is_applying:
                self.after(0.0, self._apply)

    async def _apply(self) -> None:
        """Bring the kernel up to date, then the resolver: it gives out no address before that works."""
        self._is_applying = True
        while self._is_due and self._state.is_known:
            self._is_due = False
            networks = self._read_networks()
            services = self._read_services()
            await self._translate(services)
            changed = [
                (self._table.services[name], new) for name, new in services.items() if name in self._table.services
            ]
            scope = self._scope(services)
            if services or networks or scope != self._table.scope:
                self._names.update(Change(scope if scope != self._table.scope else None, services, networks))
            self._keep_following([name for name, service in services.items() if service is not None])
            self._departures.note(changed)
            self._publish_virtual_addresses()
            if self._stale_services:
                self._is_due = True
                await self.sleep(0.0)
        self._is_due = self._is_applying = False

    def _publish_virtual_addresses(self) -> None:
        virtual = VirtualAddresses({network: self._table.virtual_addresses(network) for network in self._sealed})
        if virtual != self._virtual:
            self._virtual = virtual
            self.system.publish(virtual)

    def _read_services(self) -> dict[str, Service | None]:
        """The entries that differ from the table's; one for a name that does not exist answers the resolver."""
        self._stale_services -= {name for name in self._stale_services if name not in self._services}
        stale = sorted(self._stale_services)[:BATCH_MAX]
        found = {}
        self._stale_services.difference_update(stale)
        for name in stale:
            with suppress(NotRead):
                service = self._services[name].entry(name, self._state.config, self._every)
                service = self._last.complete(name, self._table.services.get(name), service)
                if service is None and name == throwaway.NAME:
                    service = self._throwaway
                if service is None:
                    self._seek(name)
                else:
                    self._sought.pop(name, None)
                    service = self._with_distances(name, service)
                if service is None or service != self._table.services.get(name):
                    found[name] = service
        self._updates += len(found)
        return found

    def _with_distances(self, name: str, service: Service) -> Service:
        """Note which instances of a service are distant from this machine."""
        if not service.address or len(service.instances) < 2:
            return service
        if self._sites is None:
            self._sites = GeographyMirror(self, self._on_every_reset)
        geography = self._sites.geography
        if not geography.distances:
            return service
        created = self._services[name].created(name, self._every)
        hosts = sorted({instance.machine for instance in service.instances if not instance.ignores_sites})
        distant = tuple(host for host in hosts if geography.separates(self._machine, host, created))
        return replace(service, distant=distant)

    def _read_networks(self) -> dict[str, NetworkNames | None]:
        stale = sorted(self._stale_networks)
        found = {}
        self._stale_networks.clear()
        for network in stale:
            with suppress(NotRead):
                names = self._networks[network].entry(network, self._members) if network in self._networks else None
                if names != self._table.networks.get(network):
                    found[network] = names
                if names is not None:
                    self._follow_ahead(network, names)
        return found

    def _follow_ahead(self, network: str, names: NetworkNames) -> None:
        """Follow the services of a network that must resolve without a quorum, though nobody has asked for them."""
        dependencies = self._dependencies.get(network, set())
        former = self._table.networks.get(network, names).services
        for alias, services in names.services.items():
            missing = [name for name in services if name not in self._services]
            if missing and (
                self._is_large is False
                or dependencies is None
                # The alias of a dependency that runs in a pod leads to the pod's service.
                or any(name in services or name.partition(".")[0] == alias for name in dependencies)
                # An alias in use must keep resolving when it comes to stand for other services.
                or any(name in self._services for name in former.get(alias, ()) if former[alias] != services)
            ):
                for name in missing:
                    self._follow(name)

    async def _translate(self, services: dict[str, Service | None]) -> None:
        translator = self._translator
        if translator is None or not self._state.is_ready or (translator.is_loaded and not services):
            return
        error = await translator.apply(self._state, self._table.services, services)
        self.system.problems.report(TRANSLATION, f"virtual addresses do not work: {error}" if error else "")
        if error:
            self.after(RETRY_S, self._schedule)

    def _scope(self, added: dict[str, Service | None]) -> Scope:
        config = self._state.config
        is_complete = self._is_voter and not self._is_large and self._table.scope.is_complete
        if self._all is not None and self._all.ready:
            names = (name_in(SERVICES, key) for key in self._all.items)
            is_complete = self._is_small and all(name in self._table.services or added.get(name) for name in names)
        ranges = (config.container_range, config.service_range) if config is not None else ()
        known = self._state if self._state.subnet else self._table.scope
        return Scope(known.subnet, ranges, self._clients, is_complete and bool(ranges), known.further)
