"""Which service a route belongs to: the one whose stored unit files have it.

Nothing but the files records a claim, so a route is free as soon as no stored unit names it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

from msgspec.structs import replace

from ..unitfile import instances, names, parser
from ..unitfile.directives.routes import stored_options
from ..unitfile.ingress.route_options import NO_OPTIONS, RouteOptions
from ..unitfile.ingress.routes import CHALLENGES, ROUTES_MAX, TLS, Tls, host_of, is_stream
from ..unitfile.secrets import secret_of
from .certificates.records import names_for
from .holds import hold_of
from .records import RouteRecord
lazy from . import challenges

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
    options: RouteOptions = NO_OPTIONS

    def without_protections(self) -> Claim:
        """The same claim for a unit that cannot be relied on to keep visitors out."""
        return self._replace(options=NO_OPTIONS)


class Declared(NamedTuple):
    """What a file declares.  For a template: what holds for all instances, so the service may be empty."""

    service: str
    routes: tuple[tuple[str, Tls], ...]
    options: tuple[RouteOptions, ...] = ()  # of each route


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
        others = set(zip(other.routes, other.options, strict=True))
        common = dict(pair for pair in zip(one.routes, one.options, strict=True) if pair in others)
        return Declared(one.service, tuple(common), tuple(common.values()))
    return _read(unit, content)


def _read(unit: str, content: str) -> Declared:
    try:
        spec = parser.load_shared(unit, content)
    except ValueError:
        return Declared("", ())
    options = tuple(stored_options(spec, route) for route in spec.routes)
    return Declared(spec.service, tuple((route.name, route.tls) for route in spec.routes), options)


def family(unit: str) -> str:
    """The template of an instance; any other unit itself."""
    return names.parse(unit).template or unit


def claims_of(unit: str, content: str) -> list[Claim]:
    """The claims of a unit with this file."""
    if MARK not in content:
        return []
    service, routes, options = declared(unit, content)
    return [Claim(route, service, tls, unit, own) for (route, tls), own in zip(routes, options, strict=True)]


def conflict(held: Iterable[Claim], new: Iterable[Claim], updated: Collection[str] = (), most: int = ROUTES_MAX) -> str:
    """Why the ``new`` claims cannot be added; empty if they can.

    ``updated``: units that get new files by a rollout.  Until it ends they hold their old routes against all but
    their own family, whose service may change.  ``most`` is the limit of routes.
    """
    held = list(held)
    new = list(new)
    holders: dict[str, dict[tuple[str, str], Claim]] = {}
    for claim in held:
        yields_to = family(claim.unit) if claim.unit in updated else ""
        holders.setdefault(claim.route, {}).setdefault((claim.service, yields_to), claim)
    before = len(holders)
    for claim in new:
        others = holders.setdefault(claim.route, {})
        for (service, yields_to), other in others.items():
            if service != claim.service and yields_to != family(claim.unit):
                return _taken(claim, other)
        others.setdefault((claim.service, ""), claim)
    if len(holders) > max(before, most):
        return f"routes_max: a cluster has at most {most} routes"
    staying = [claim for claim in held if claim.unit not in updated]
    return _shadowed(staying, new) or _shared(staying, new)


def _taken(claim: Claim, holder: Claim) -> str:
    """Say who has a route. The units of two applications cannot share a service, so that is no remedy for them."""
    ours = _application(claim)
    theirs = _application(holder)
    if ours and theirs and ours != theirs:
        return (
            f"the route {claim.route} belongs to the application {theirs}, so {ours} cannot have it; one of them "
            f"needs another route. Only if this is a new version of {theirs}, deploy it with '--name {theirs}', which "
            f"replaces the services of {theirs} and uses its data"
        )
    return (
        f"{claim.unit}: Route={claim.route} belongs to the service {holder.service} ({holder.unit}), not to "
        f"{claim.service}; remove it there first, or give both units the same Service="
    )


def _application(claim: Claim) -> str:
    """Return the application in whose namespace a claim's unit and service are, if there is one."""
    application = claim.service.rpartition(".")[2]
    return application if "." in claim.service and claim.unit.startswith(f"{application}-") else ""


def _shadowed(held: list[Claim], new: list[Claim]) -> str:
    """A host name's TLS is either passed through, or terminated by the ingress for all its paths."""
    passed = {claim.route.removeprefix(TLS): claim for claim in (*held, *new) if claim.route.startswith(TLS)}
    added = set(new) if passed else set()
    for claim in (*new, *held) if passed else ():
        other = passed.get(host_of(claim.route))
        if other is not None and claim.tls is not Tls.NONE and not added.isdisjoint((claim, other)):
            return (
                f"Route={other.route} of {other.unit} would get the HTTPS requests for Route={claim.route} of "
                f"{claim.unit}; remove one of the routes, or choose another host name"
            )
    return ""


def _shared(held: list[Claim], new: list[Claim]) -> str:
    """Whoever answers the challenges of a host name gets a certificate for all its paths."""
    owners = challenges.owners((claim.route, claim.service) for claim in (*held, *new))
    for host in (host_of(claim.route.removeprefix(TLS)) for claim in new):
        if len(owners.get(host, ())) > 1:
            one, other, *_ = sorted(owners[host])
            return (
                f"{one} and {other} cannot share {host}, because the route {host}{CHALLENGES} gives one of them a "
                "certificate for the whole host name; remove that route, or give them separate host names"
            )
    return ""


def record_of(claims: Collection[Claim], current: RouteRecord | None, created: Mapping[str, int]) -> RouteRecord:
    """The record of a route with at least one claim.  ``created``: the revision that created each unit.

    Claims differ during a rollout, and if a timer or a dependency has made an instance with a route that is taken.
    The current record then prevails, and otherwise the oldest unit.  A protection holds while any of them has it.
    """

    def rank(claim: Claim) -> tuple[bool, bool, int, str]:
        differs = (False, False) if current is None else (claim.service != current.service, claim.tls != current.tls)
        return (*differs, created[claim.unit], claim.unit)

    claims = _oldest_of_each_kind(claims, created)
    first = min(claims, key=rank)
    application = first.service.partition(".")[2]
    successors = {
        claim.service
        for claim in claims
        if family(claim.unit) == family(first.unit) or (application and claim.service.endswith(f".{application}"))
    } - {first.service}
    record = RouteRecord(first.service, first.tls, tuple(sorted(successors)))
    admitted = sorted((one for one in claims if record.admits(one.service)), key=lambda c: (rank(c), c.options.dump()))
    return replace(record, options=_merged([one.options for one in admitted], (current or record).options))


def _oldest_of_each_kind(claims: Iterable[Claim], created: Mapping[str, int]) -> list[Claim]:
    """Return one claim for all instances of a template that claim the same."""
    oldest: dict[tuple[str, str, Tls, RouteOptions], Claim] = {}
    for claim in claims:
        kind = (claim.unit.partition("@")[0], claim.service, claim.tls, claim.options)
        other = oldest.setdefault(kind, claim)
        if (created[claim.unit], claim.unit) < (created[other.unit], other.unit):
            oldest[kind] = claim
    return list(oldest.values())


def _merged(wishes: list[RouteOptions], current: RouteOptions) -> RouteOptions:
    preferred = current if current in wishes else wishes[0]
    protections = {kind: value for one in (*reversed(wishes), preferred) for kind, value in one.protections.items()}
    # The release that brings a longer time already needs it.
    hold_s = max(wishes, key=hold_of).hold_s
    finish_s = max(one.finish_s for one in wishes)
    merged = replace(preferred, hold_s=hold_s, finish_s=finish_s, **protections)
    if merged.auth is None:
        return merged
    trusted = {name for one in wishes if one.auth for name in one.auth.headers}  # No visitor may send any of them.
    return replace(merged, auth=replace(merged.auth, headers=tuple(sorted(trusted))))


def unprotected(before: Iterable[Claim], after: Collection[Claim]) -> Claim | None:
    """A claim that loses a protection, while its unit stays reachable or its requests go to a route that lacks it."""
    kept = {(claim.unit, claim.route): _protections(claim) for claim in after}
    units = {claim.unit for claim in after}
    holding = dict[str, set[tuple[str, object]]]()
    for claim in after:
        holding.setdefault(claim.route, set()).update(_protections(claim))
    for claim in before:
        if claim.unit in units:
            left = kept.get((claim.unit, claim.route), set())
        else:
            left = next((holding[route] for route in covering(claim.route) if route in holding), _protections(claim))
        if not _protections(claim) <= left:
            return claim
    return None


def covering(route: str) -> Iterator[str]:
    """The routes that may get the requests of a route, beginning with the one that the ingress prefers."""
    if route.startswith(TLS):
        yield from (TLS + name for name in names_for(route.removeprefix(TLS)))
    host, *segments = route.removeprefix(TLS).split("/")
    for name in names_for(host):
        yield from ("/".join((name, *segments[:count])) for count in range(len(segments), -1, -1))
    if not is_stream(route):
        yield TLS + names_for(host)[1]


def _protections(claim: Claim) -> set[tuple[str, object]]:
    return set(replace(claim.options, password_secret=secret_of(claim.options.password_secret)).protections.items())
