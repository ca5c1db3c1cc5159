"""Finds the routes that need a service: through the dependencies of their own services, or as their database."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from argosy_core.rules.apps.differences import other_form
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.records import UNITS, Desired, key_of, name_in
from argosy_core.rules.unitfile.ingress.routes import is_stream
from argosy_core.rules.unitfile.spec import SERVES_WITHOUT, UnitSpec
from argosy_core.rules.volumes import databases

from ...replica.window import scan
from .view import View


class Need(NamedTuple):
    """The HTTP routes of other services that need a unit."""

    routes: list[str]
    #: The services on the way from those to the unit, each with one of its instances.
    clients: dict[str, UnitSpec]


def need_of(view: View, spec: UnitSpec) -> Need:
    """Return who needs a unit. A known database that no route depends on is needed by all routes of its application."""
    unit = spec.name.full
    clients = routed_clients(view, unit)
    routes = {route.name for client in clients.values() for route in client.routes}
    if spec.application and not routes and databases.written(spec) and not _is_dispensable(view, unit):
        routes = set(other_routes_of_application(view, spec))
    return Need(sorted(route for route in routes if not is_stream(route)), clients)


def clients_of(view: View, unit: str) -> Iterator[str]:
    """Yield the started units that start after a unit, as ``depends_on`` is translated, and cannot serve without it."""
    for service in (*view.dependencies.services_of(unit), *_former_name(view, unit)):
        for client in view.dependencies.clients(service):
            if view.units[client].desired is Desired.LAUNCHED and not _serves_without(view, client, service):
                yield client


def _former_name(view: View, unit: str) -> list[str]:
    """Return the name that a service had before it gained or lost its replicas. Its clients are updated after it."""
    spec = view.specs.get(unit)
    if spec is None or not spec.is_compose_service:
        return []
    return [other_form(spec.name.template or unit)]


def _serves_without(view: View, client: str, service: str) -> bool:
    return service in view.specs.shared[client].related.get(SERVES_WITHOUT, ())


def _is_dispensable(view: View, unit: str) -> bool:
    """Return whether some service declares that it serves without a unit."""
    services = view.dependencies.services_of(unit)
    return any(_serves_without(view, client, one) for one in services for client in view.dependencies.clients(one))


def routed_clients(view: View, unit: str) -> dict[str, UnitSpec]:
    """Return the services on all chains of dependencies from a route to a unit, each with one of its instances."""
    specs: dict[str, UnitSpec] = {}
    needs: dict[str, set[str]] = {}
    queue = [unit]
    while queue:
        needed = queue.pop()
        for client in sorted(clients_of(view, needed)):
            name = service_name(view, client)
            needs.setdefault(name, set()).add(service_name(view, needed))
            if name not in specs:
                specs[name] = view.specs[client]
                queue.append(client)
    routed: dict[str, UnitSpec] = {}
    queue = [name for name, spec in specs.items() if spec.routes]
    while queue:
        name = queue.pop()
        if name in specs and name not in routed:
            routed[name] = specs[name]
            queue += needs[name]
    return routed


def routed_units(view: View, application: str) -> Iterator[str]:
    """Yield the units of an application that have a route."""
    for key in scan(view.items(UNITS), key_of(UNITS, f"{application}-")):
        spec = view.specs.shared.get(name_in(UNITS, key))
        if spec is not None and spec.routes and spec.application == application:
            yield name_in(UNITS, key)


def service_name(view: View, unit: str) -> str:
    """Return the template of an instance, or else the unit itself."""
    return view.specs.shared[unit].name.template or unit


def other_routes_of_application(view: View, spec: UnitSpec) -> Iterator[str]:
    """Yield the routes of a unit's application that lead to other services."""
    application = spec.application.encode()
    for key, item in view.items(ROUTES).items():
        if application not in item.value:  # Decoding all routes would take long.
            continue
        service = RouteRecord.load(item.value).service
        if service != spec.service and service.partition(".")[2] == spec.application:
            yield name_in(ROUTES, key)
