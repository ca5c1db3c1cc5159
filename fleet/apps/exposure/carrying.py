"""Carries the present choices and protections into a release.  Pure.

See docs/decisions/145-protections-stay.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from .. import choices, stored_routes
from ..choices import Kind
from . import healing, omitting, routing
from .transfer import Transfer

#: For each kind of choice that outlives its release, the function that makes it in stored unit files.  A network is
#: joined anew by each deployment.  Routes come last, because they must know which ports the others have closed.
CARRIERS: dict[str, Callable[[Transfer], None]] = {
    Kind.HEALING: healing.carry,
    Kind.OMISSION: omitting.carry,
    Kind.ROUTE: routing.carry,
}


def carry(transfer: Transfer) -> None:
    """Edit the target's files, and note what the user must know about that."""
    for carrier in CARRIERS.values():
        carrier(transfer)


def differences(application: str, present: Mapping[str, str], coming: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each route and omission in which the files of a release differ from the present ones."""
    before = _described(application, present)
    after = _described(application, coming)
    for route in sorted(before.keys() | after.keys()):
        if route not in after:
            yield f"warning: the route {route} is removed ({before[route]})"
        elif route not in before:
            yield f"note: the route {route} is added ({after[route]})"
        elif before[route] != after[route]:
            yield f"note: the route {route} changes: {before[route]} -> {after[route]}"
    for service in sorted(_omitted(present) - _omitted(coming)):
        yield f"warning: {service} is no longer omitted"
    for service in sorted(_omitted(coming) - _omitted(present)):
        yield f"note: {service} is omitted again"


def _described(application: str, texts: Mapping[str, str]) -> dict[str, str]:
    return {
        row.route: ",".join([f"{row.service}:{row.port}".removesuffix(":"), *row.options])
        for row in stored_routes.listed(application, texts)
    }


def _omitted(texts: Mapping[str, str]) -> set[str]:
    return {choice.subject for choice in choices.read(texts.values()) if choice.kind == Kind.OMISSION}
