"""Carries the present choices and protections into a release.  Pure.

A rollback or a restore must not open a service that has been protected since. The earlier unit files are therefore
edited before the release begins. If a second release applied the protections, the service would be open between the
two.

A rollback returns to the earlier routes, because the bad change may be a route. The age of a backup says nothing about
which routes are wanted. A renamed service is not guessed, because a route to the wrong service would expose it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from ...container.database_ports import BYPASS, exposed_database
from .. import choices
from ..choices import Kind
from ..records import Contents
from ..replicas import instance_spec
from ..service_names import ServiceNames
from . import closing, healing, live_files, omitting, routing, safe_ports, stored_routes
from .closed_ports import ClosedPort
from .files import public_ports, publications, spelled
from .transfer import Transfer

#: For each kind of choice that outlives its release, the function that makes it in stored unit files.  A network is
#: joined anew by each deployment.  Routes must know which ports the others have closed, and only a port that all of
#: them have left is bound to an address.
CARRIERS: dict[str, Callable[[Transfer], None]] = {
    Kind.HEALING: healing.carry,
    Kind.LIVE_FILES: live_files.carry,
    Kind.OMISSION: omitting.carry,
    Kind.CLOSED_PORT: closing.carry,
    Kind.ROUTE: routing.carry,
    Kind.DATABASE_PORT: safe_ports.bind_databases,
}


def carry(transfer: Transfer) -> None:
    """Edit the target's files, and note what the user must know about that."""
    safe_ports.close_internal(transfer)
    for carrier in CARRIERS.values():
        carrier(transfer)


def differences(application: str, present: Contents, coming: Contents) -> Iterator[str]:
    """Yield a line for each route, opened port and omission in which a release differs from the present one."""
    before = _described(application, present)
    after = _described(application, coming)
    for route in sorted(before.keys() | after.keys()):
        if route not in after:
            yield f"warning: the route {route} is removed ({before[route]})"
        elif route not in before:
            yield f"note: the route {route} is added ({after[route]})"
        elif before[route] != after[route]:
            yield f"note: the route {route} changes: {before[route]} -> {after[route]}"
    yield from reopened_ports(application, present, coming)
    for service in sorted(_omitted(present) - _omitted(coming)):
        yield f"warning: {service} is no longer omitted"
    for service in sorted(_omitted(coming) - _omitted(present)):
        yield f"note: {service} is omitted again"


def reopened_ports(application: str, present: Contents, coming: Contents) -> Iterator[str]:
    """Yield a warning for each port that a release opens to the network, and that the present one does not."""
    names = ServiceNames(application, coming.by_name())
    open_ports = set(public_ports(present))
    for unit, port in publications(coming):
        if spelled(port) in open_ports:
            continue
        service = names.of(unit)
        warning = f"warning: {service}: the port {spelled(port)} is published again"
        if database := exposed_database(port.address, port.port, port.protocol):
            warning += f", so {database} is open to the network: {BYPASS}"
        warning += "; to close it, deploy without that port"
        if instance_spec(unit, coming.parts[unit].content).is_compose_service:
            closed = ClosedPort(service, port.port, port.port, port.protocol)
            warning += f", or with '--close-port {closed.choice.subject}'"
        yield warning


def _described(application: str, release: Contents) -> dict[str, str]:
    return {
        row.route: ",".join([f"{row.service}:{row.port}".removesuffix(":"), *row.options])
        for row in stored_routes.listed(application, release.by_name())
    }


def _omitted(release: Contents) -> set[str]:
    return {choice.subject for choice in choices.read(release.texts()) if choice.kind == Kind.OMISSION}
