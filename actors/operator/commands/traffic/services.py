"""The command that lists services with their addresses and instances."""

from __future__ import annotations

from ipaddress import IPv4Network

from msgspec import UNSET, Struct, UnsetType

from brain.store import Store, prefix_end
from fleet.network.instances import instance_of, needs_bridge
from fleet.network.records import CONFIG, NetworkConfig
from fleet.network.services import SERVICES, ServiceRecord, is_service
from fleet.records import UNITS, EndpointRecord, StateRecord, name_in
from kernel.host_port import join_host_port

from ....network.service_records import may_serve
from ....pace import Pace
from ....replica.window import scan_items
from ...call import Call
from ...fleet_mirror import CHECK_S, FleetMirror
from ...service_counts import Counted, ServiceCounts, instance_state
from ...verbs.service import ListArguments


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


async def list_services(call: Call, args: ListArguments) -> list[ServiceRow]:
    """All services, as this host knows them: the listing needs no quorum."""
    containers, addresses = await call.read(_network, linearizable=False)
    fleet, pace = call.fleet, Pace(call.actor)
    while not fleet.is_indexed:
        await call.actor.sleep(CHECK_S)
    if args.counts_only:
        return await _counted(fleet, pace, addresses)
    found: dict[str, list[EndpointRow]] = {}
    for key, item in scan_items(fleet.items(UNITS)):
        if not may_serve(item.value):
            await pace.count()
            continue
        await pace.spend(len(item.value))
        unit = name_in(UNITS, key)
        spec = fleet.stored_units().spec(unit) if key in fleet.items(UNITS) else None
        if spec is not None and is_service(spec):
            found.setdefault(spec.service, [])
            for machine, state in fleet.states_of(unit).items():
                service = state.endpoint.service if state.endpoint is not None else spec.service
                found.setdefault(service, []).append(_row(fleet, machine, state, containers))
    return [
        ServiceRow(service, addresses.get(service), sorted(rows, key=lambda row: (row.unit, row.machine)))
        for service, rows in sorted(found.items())
    ]


async def _counted(fleet: FleetMirror, pace: Pace, addresses: dict[str, str]) -> list[ServiceRow]:
    index = fleet.index(ServiceCounts)
    await index.refresh(pace)
    rows = []
    for service in sorted({service for service, _ in index.counts}):
        healthy = 0 if fleet.is_outdated else index.counts[service, Counted.HEALTHY]
        rows.append(ServiceRow(service, addresses.get(service), [], index.counts[service, Counted.INSTANCES], healthy))
    return rows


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
