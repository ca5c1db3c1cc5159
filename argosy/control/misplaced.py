"""Finds the units and the traffic that do not make the best use of the cluster's sites."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from actors.pace import Pace
from actors.stored_geography import geography_of
from argosy_core.rules.cluster.geography import GEOGRAPHY, NOW, Geography
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.network.services import SERVICES, ServiceRecord
from argosy_core.rules.records import EndpointRecord, PlannedMove, endpoints_prefix
from argosy_core.rules.scheduling import relocation
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Item, Store, prefix_end

from .call import Call
from .fleet_mirror import FleetMirror
from .secret_users import missing_secrets

#: The most services and routes whose traffic is examined, and the most instances of each.
_SERVICES_MAX = 2_000
_INSTANCES_MAX = 16


class Placed(NamedTuple):
    """A unit and its live machine."""

    spec: UnitSpec
    machine: str


def placed_units(fleet: FleetMirror, service: str, state: Placements) -> Iterator[Placed]:
    """Yield the units of a service, which is named after its template or its only unit."""
    for unit in fleet.instances(service) if "@." in service else [service]:
        if unit in state.units and unit in state.where:
            yield Placed(state.units[unit], min(state.where[unit]))


async def far_from_data(call: Call, application: str, state: Placements, pace: Pace) -> list[Placed]:
    """Return the units of an application that run far from its data. A service that is near costs one look."""
    sites = state.sites().by_machine
    found = []
    for service in sorted(state.services().of(application)) if state.services().keepers(application) else ():
        hosts = {sites[machine]: machine for machine in state.machines_of(service) if machine in sites}
        await pace.rows()
        sample = next(placed_units(call.fleet, service, state), None) if hosts else None
        if sample is None:
            continue
        distant = {site for site, host in hosts.items() if any(relocation.separations(sample.spec, host, state))}
        for placed in placed_units(call.fleet, service, state) if distant else ():
            if sites[placed.machine] in distant:
                found.append(placed)
            await pace.count()
    return found


def safe_move(fleet: FleetMirror, placed: Placed, state: Placements) -> PlannedMove | None:
    """Return a unit's move to a better site, unless it could not start again."""
    move = relocation.better_site(placed.spec, placed.machine, state)
    if move is None:
        return None
    for member in (placed.spec, *state.in_pod(placed.spec)):
        if missing_secrets(fleet, member.name.full, move.target):
            return None
    return move


async def unadopted_services(call: Call) -> list[str]:
    """Return the services whose traffic would be balanced differently if they were created now."""
    geography = geography_of(call.fleet.items(GEOGRAPHY))
    if not geography.distances:
        return []
    names = await _read(call, SERVICES, _SERVICES_MAX)
    routes = await _read(call, ROUTES, _SERVICES_MAX)
    services = [(ServiceRecord.load(item.value).service, item.create) for item in names]
    services += [(RouteRecord.load(item.value).service, item.create) for item in routes]
    clients = {whereabouts: machine for machine, whereabouts in geography.machines.items()}.values()
    found = set()
    for service, created in services:
        items = await _read(call, endpoints_prefix(service), _INSTANCES_MAX)
        endpoints = (EndpointRecord.load(item.value) for item in items)
        hosts = [endpoint.machine for endpoint in endpoints if not endpoint.ignores_sites]
        if _preferences(geography, clients, hosts, created) != _preferences(geography, clients, hosts, NOW):
            found.add(service)
    return sorted(found)


def _preferences(
    geography: Geography, clients: Iterable[str], hosts: Sequence[str], created: int
) -> list[Sequence[str]]:
    """Return the hosts of a service that each client uses."""
    return [[host for host in hosts if not geography.separates(client, host, created)] or hosts for client in clients]


async def _read(call: Call, prefix: bytes, limit: int) -> list[Item]:
    def first_items(store: Store) -> list[Item]:
        return [item for _, item in store.range(prefix, prefix_end(prefix), limit=limit)]

    return await call.read(first_items, linearizable=False)
