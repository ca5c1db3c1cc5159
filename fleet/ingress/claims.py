"""Which service a route belongs to: the one whose stored unit files have it.

Nothing but the files records a claim, so a route is free as soon as no stored unit names it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from ..unitfile import instances, names, parser
from .records import RouteRecord, Tls
from .routes import ROUTES_MAX

#: What the text of every file with a route contains; other files need not be parsed.
MARK = "Route"
#: Files whose claims are kept parsed.
FILES_MAX = 4 * ROUTES_MAX
#: Two instances that differ in every specifier, and that have no drop-ins of their own in practice.
_SAMPLES = ("0any0", "1any1")


class Claim(NamedTuple):
    """A unit's file sends a route to its service."""

    route: str
    service: str
    tls: Tls
    unit: str


class Declared(NamedTuple):
    """What a file declares.  For a template: what holds for all instances, so the service may be empty."""

    service: str
    routes: tuple[tuple[str, Tls], ...]


def declared(unit: str, content: str) -> Declared:
    """The service and routes of a unit with this file; none if it cannot be read."""
    is_shared = "%" not in content and instances.SECTION not in content
    return _declared(family(unit) if is_shared else unit, content)


@lru_cache(FILES_MAX)
def _declared(unit: str, content: str) -> Declared:
    if names.parse(unit).is_template:
        one, other = (_read(unit.replace("@", f"@{sample}", 1), content) for sample in _SAMPLES)
        if one.service != other.service:
            return Declared("", ())
        return Declared(one.service, tuple(route for route in one.routes if route in other.routes))
    return _read(unit, content)


def _read(unit: str, content: str) -> Declared:
    try:
        spec = parser.load_shared(unit, content)
    except ValueError:
        return Declared("", ())
    return Declared(spec.service, tuple((route.name, route.tls) for route in spec.routes))


def family(unit: str) -> str:
    """The template of an instance; any other unit itself."""
    return names.parse(unit).template or unit


def claims_of(unit: str, content: str) -> list[Claim]:
    """The claims of a unit with this file."""
    if MARK not in content:
        return []
    service, routes = declared(unit, content)
    return [Claim(route, service, tls, unit) for route, tls in routes]


def conflict(held: Iterable[Claim], new: Iterable[Claim], updated: Collection[str] = ()) -> str:
    """Why the ``new`` claims cannot be added; empty if they can.

    ``updated``: units that get new files by a rollout.  Until it ends they hold their old routes against all but
    their own family, whose service may change.
    """
    holders: dict[str, dict[tuple[str, str], Claim]] = {}
    for claim in held:
        yields_to = family(claim.unit) if claim.unit in updated else ""
        holders.setdefault(claim.route, {}).setdefault((claim.service, yields_to), claim)
    before = len(holders)
    for claim in new:
        others = holders.setdefault(claim.route, {})
        for (service, yields_to), other in others.items():
            if service != claim.service and yields_to != family(claim.unit):
                return (
                    f"{claim.unit}: Route={claim.route} belongs to the service {service} ({other.unit}), not to "
                    f"{claim.service}; remove it there first, or give both units the same Service="
                )
        others.setdefault((claim.service, ""), claim)
    if len(holders) > max(before, ROUTES_MAX):
        return f"routes_max: a cluster has at most {ROUTES_MAX} routes"
    return ""


def record_of(claims: Collection[Claim], current: RouteRecord | None, created: Mapping[str, int]) -> RouteRecord:
    """The record of a route with at least one claim.  ``created``: the revision that created each unit.

    Claims differ during a rollout, and if a timer or a dependency has made an instance with a route that is taken.
    The current record then prevails, and otherwise the oldest unit.
    """

    def rank(claim: Claim) -> tuple[bool, bool, int, str]:
        differs = (False, False) if current is None else (claim.service != current.service, claim.tls != current.tls)
        return (*differs, created[claim.unit], claim.unit)

    first = min(claims, key=rank)
    application = first.service.partition(".")[2]
    successors = {
        claim.service
        for claim in claims
        if family(claim.unit) == family(first.unit) or (application and claim.service.endswith(f".{application}"))
    } - {first.service}
    return RouteRecord(first.service, first.tls, tuple(sorted(successors)))
