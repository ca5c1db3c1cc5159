"""The key ``Route=`` of a unit file, and its rules about the unit's ports."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from ..draft import Draft
from ..ingress import routes
from ..ingress.route_options import RouteOptions
from ..spec import UnitSpec

#: The port that a route implies for a process without Port=.
IMPLIED_PORT = "http"


def take(draft: Draft[UnitSpec], value: str) -> None:
    """Add the routes of one assignment; raises ``ValueError``."""
    if found := re.search(r"%[^iIjJpP]", value.replace("%%", "")):
        raise ValueError(f"{found[0]} is not accepted: a route is the same on every machine; use %p, %i or %j")
    spec = draft.spec
    for word in draft.words(value):
        route = routes.parse(word)
        if route.name in draft.route_names:
            raise ValueError(f"{route.name} is given twice")
        if len(spec.routes) == routes.UNIT_ROUTES_MAX:
            raise ValueError(f"unit_routes_max: a unit has at most {routes.UNIT_ROUTES_MAX} routes")
        spec.routes += (route,)
        draft.route_names.add(route.name)


def password_secrets(spec: UnitSpec) -> list[str]:
    """The secrets with the passwords of a unit's routes.  Those of a preview are its source's, and not its own."""
    options = (route.options for route in spec.routes)
    return [one.password_secret for one in options if one.password_secret and not one.is_preview]


def stored_options(spec: UnitSpec, route: routes.Route) -> RouteOptions:
    """The options of a unit's route, with the version of the secret that a release has fixed."""
    version = spec.secret_versions.get(route.options.password_secret)
    return replace(route.options, password_secret=version) if version else route.options


def finish(spec: UnitSpec) -> list[tuple[str, str]]:
    """Add the port that a route implies; returns pairs of a key and its error message."""
    if spec.routes and spec.container is None and not spec.ports:
        first = spec.routes[0].port
        spec.ports = [(IMPLIED_PORT, int(first) if first.isdigit() else 0)]
    names = [name for name, _ in spec.ports]
    known = f"it has {', '.join(names)}" if names else "a number names a port inside the container"
    is_sealed = spec.container is not None and spec.container.is_sealed
    if not is_sealed and any(route.options.is_preview for route in spec.routes):
        return [("Route", "the option preview is only for sealed containers; 'argosy app previews' sets it")]
    return _bypassed(spec.routes) + [
        ("Route", f"port={route.port}: the unit has no such Port=; {known}")
        for route in spec.routes
        if route.port and not route.port.isdigit() and route.port not in names
    ]


def _bypassed(own: Sequence[routes.Route]) -> list[tuple[str, str]]:
    """Inside a connection that is passed through, a client can ask for any path, and for any host name of that port."""
    for passed in (route for route in own if route.host.startswith(routes.TLS)):
        for other in own:
            is_same_port = other.host.startswith(routes.TLS) and other.port == passed.port
            is_reached = is_same_port or routes.TLS + other.host == passed.host
            if is_reached and not other.options.protections.items() <= passed.options.protections.items():
                return [("Route", f"{passed.name} would bypass the protection of {other.name}; give both the same")]
    return []
