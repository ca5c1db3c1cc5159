"""The command that lists services with their addresses and instances."""

from __future__ import annotations

from ipaddress import IPv4Network

from msgspec import UNSET, Struct, UnsetType

from actors.operator.verbs.traffic.service import ListArguments
from actors.pace import Pace
from argosy_core.rules.network.instances import instance_of, needs_bridge
from argosy_core.rules.network.records import CONFIG, NetworkConfig
from argosy_core.rules.network.services import SERVICES, ServiceRecord
from argosy_core.rules.records import UNITS, EndpointRecord, StateRecord, key_of
from argosy_core.store.store import Store, prefix_end
from kernel.util.host_port import join_host_port

from ...call import Call
from ...fleet_mirror import CHECK_S, FleetMirror
from ...service_counts import Counted, ServiceCounts, instance_state, serving_states


class EndpointRow(Struct):
    """An instance on a machine."""

    unit: str
    machine: str
    address: str | None  # with its first port, if it has one; None while it has no endpoint
    healthy: bool  # it gets new connections; with Reachable=running, others do too
    state: str  # healthy, withdrawn, unhealthy, unknown, or the unit's state


class ServiceRow(Struct):
    """A service; only with the private network does it have an address."""

    service: str
    address: str | None
    endpoints: list[EndpointRow]
    #: With ``counts_only``, the number of endpoints, and of the healthy ones.
    instances: int | UnsetType = UNSET
    healthy: int | UnsetType = UNSET
    #: In the last row of a page, ``after`` for the next one.
    next: str | UnsetType = UNSET


async def list_services(call: Call, args: ListArguments) -> list[ServiceRow]:
    """All services, as this host knows them: the listing needs no quorum."""
    containers, addresses = await call.read(_network, linearizable=False)
    fleet = call.fleet
    pace = Pace(call.actor)
    while not fleet.is_indexed:
        await call.actor.sleep(CHECK_S)
    index = fleet.index(ServiceCounts)
    await index.refresh(pace)
    rows: list[ServiceRow] = []
    listed = 0
    for service in sorted({service for service, _ in index.counts if service > args.after}):
        if args.limit is not None and listed >= args.limit:
            rows[-1].next = rows[-1].service
            break
        row = ServiceRow(service, addresses.get(service), [])
        if args.counts_only:
            row.instances = index.counts[service, Counted.INSTANCES]
            row.healthy = 0 if fleet.is_outdated else index.counts[service, Counted.HEALTHY]
        else:
            for unit in sorted(index.services.sources(service)):
                endpoints = _endpoints(fleet, service, unit, containers)
                row.endpoints += endpoints
                await pace.rows(len(endpoints))
        rows.append(row)
        listed += max(len(row.endpoints), 1)
    return rows


def _endpoints(fleet: FleetMirror, service: str, unit: str, containers: IPv4Network | None) -> list[EndpointRow]:
    """Return a unit's instances of a service. During an update, it may still have some of another."""
    spec = fleet.stored_units().spec(unit) if key_of(UNITS, unit) in fleet.items(UNITS) else None
    if spec is None:
        return []
    rows = [
        _row(fleet, machine, state, containers)
        for machine, state in serving_states(fleet, unit).items()
        if (state.endpoint or spec).service == service
    ]
    return sorted(rows, key=lambda row: row.machine)


def _network(store: Store) -> tuple[IPv4Network | None, dict[str, str]]:
    """The range of containers, and the virtual address of each service."""
    config = store.live.get(CONFIG)
    records = (ServiceRecord.load(item.value) for _, item in store.range(SERVICES, prefix_end(SERVICES)))
    containers = IPv4Network(NetworkConfig.load(config.value).container_range) if config is not None else None
    return containers, {record.service: record.address for record in records}


def _row(fleet: FleetMirror, machine: str, state: StateRecord, containers: IPv4Network | None) -> EndpointRow:
    endpoint = state.endpoint
    shown = "unknown" if fleet.is_outdated or fleet.is_stalled(machine) else instance_state(state)
    address = _address(endpoint, containers) if endpoint is not None else None
    return EndpointRow(state.unit, fleet.machine_name(machine), address, shown == "healthy", shown)


def _address(endpoint: EndpointRecord, containers: IPv4Network | None) -> str | None:
    instance = instance_of(endpoint, None if needs_bridge(endpoint) else containers)
    if instance is None:
        return None
    return join_host_port(instance.address, instance.ports[0].target) if instance.ports else instance.address
