"""Carries the present choices and protections into a release.  Pure.

See docs/decisions/compose.md#going-back-keeps-the-protections.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from .. import choices, stored_routes
from ..choices import Kind
from ..records import Contents
from . import closing, healing, omitting, routing
from .files import public_ports
from .transfer import Transfer

#: For each kind of choice that outlives its release, the function that makes it in stored unit files.  A network is
#: joined anew by each deployment.  Routes come last, because they must know which ports the others have closed.
CARRIERS: dict[str, Callable[[Transfer], None]] = {
    Kind.HEALING: healing.carry,
    Kind.OMISSION: omitting.carry,
    Kind.CLOSED_PORT: closing.carry,
    Kind.ROUTE: routing.carry,
}


def carry(transfer: Transfer) -> None:
    """Edit the target's files, and note what the user must know about that."""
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
    for port in sorted(set(public_ports(coming)).difference(public_ports(present))):
        yield f"warning: the port {port} is published again"
    for service in sorted(_omitted(present) - _omitted(coming)):
        yield f"warning: {service} is no longer omitted"
    for service in sorted(_omitted(coming) - _omitted(present)):
        yield f"note: {service} is omitted again"


def _described(application: str, release: Contents) -> dict[str, str]:
    return {
        row.route: ",".join([f"{row.service}:{row.port}".removesuffix(":"), *row.options])
        for row in stored_routes.listed(application, release.by_name())
    }


def _omitted(release: Contents) -> set[str]:
    return {choice.subject for choice in choices.read(release.texts()) if choice.kind == Kind.OMISSION}
