"""Finds the troubles of routes and certificates, whose records the control actor does not mirror."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice

from brain.store import Item, Store, prefix_end
from fleet.ingress.certificate_plan import Inventory
from fleet.ingress.certificate_status import rows
from fleet.ingress.records import CONFIG, INGRESS, ROUTES, RouteRecord
from fleet.ingress.servers import target
from fleet.records import endpoints_prefix, key_of
from fleet.troubles import ingress
from fleet.troubles.trouble import Trouble

from ...ingress.sources import routed_endpoint
from ..call import Call
from ..commands.certificates import unreadable_secrets
from .examiner import Examiner

#: Records, and routes, that are read in one turn.
TURN_KEYS, TURN_ROUTES = 500, 100
#: Endpoints of one service that are searched for a route; a service with more counts as serving.
ENDPOINTS_MAX = 50


async def find(call: Call, examiner: Examiner) -> list[Trouble]:
    """The troubles, from this host's copy of the store; none while the ingress is disabled."""
    if not await call.read(lambda store: CONFIG in store.live, linearizable=False):
        return []
    inventory = await _inventory(call)
    judged = rows(inventory, call.wall(), await unreadable_secrets(call))
    found = [trouble for row in judged if (trouble := ingress.of_certificate(row, inventory)) is not None]
    if not inventory.serving:
        return [*found, ingress.not_running()]
    routes = iter(list(examiner.routed))
    while some := list(islice(routes, TURN_ROUTES)):
        for route in await call.read(partial(_unserved, some), linearizable=False):
            if unit := next(iter(examiner.routed.get(route, ())), ""):
                found.append(ingress.route_down(route, examiner.copy(unit)))
    return found


async def _inventory(call: Call) -> Inventory:
    def page(first: bytes) -> Callable[[Store], list[tuple[bytes, Item]]]:
        return lambda store: store.range(first, prefix_end(INGRESS), limit=TURN_KEYS)

    inventory, key = Inventory(), INGRESS
    while items := await call.read(page(key), linearizable=False):
        for key, item in items:
            inventory.put(key, item.value)
        key += b"\0"
    return inventory


def _unserved(routes: list[str], store: Store) -> list[str]:
    """Those of the routes that are published, and have no instance."""
    items = ((route, store.live.get(key_of(ROUTES, route))) for route in routes)
    records = {route: RouteRecord.load(item.value) for route, item in items if item is not None}
    return [
        route
        for route, record in records.items()
        if not any(_serves(store, service, route) for service in (record.service, *record.successors))
    ]


def _serves(store: Store, service: str, route: str) -> bool:
    prefix = endpoints_prefix(service)
    items = store.range(prefix, prefix_end(prefix), limit=ENDPOINTS_MAX)
    endpoints = filter(None, (routed_endpoint(item) for _, item in items))
    return len(items) == ENDPOINTS_MAX or any(
        route in one.routes and not one.withdrawal and target(one, one.routes[route]) for one in endpoints
    )
