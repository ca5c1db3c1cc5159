"""Lets the routes of a preview follow its branch.  Pure.

A branch chooses the service and the port of each path, and may add paths. Everything else, and every protection, comes
from the routes in the preview's record: a path gets the options of the longest recorded path that includes it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from ...unitfile.ingress.routes import TCP, TLS, Route
from ...unitfile.spec import UnitSpec
from . import preview_routes
from .preview_routes import Template


def is_granted(route: Route, recorded: Iterable[Route]) -> bool:
    """Return whether a preview with these recorded routes may have a route."""
    recorded = list(recorded)
    is_inner_port = route.port.isdigit() or not route.port
    return bool(recorded) and is_inner_port and route == _as_recorded(route, recorded)


def bypass(of_service: Collection[Route], recorded: Collection[Route]) -> str:
    """Describe a new route through which a service's more protected path is reachable, or return an empty string."""
    known = {route.path for route in recorded if route.options.strips_prefix}
    for route in of_service:
        if route.path and route.options.strips_prefix and route.path not in known:
            for other in of_service:
                if other.path and not other.options.protections.items() <= route.options.protections.items():
                    return f"strip-prefix for {route.path}, through which {other.path} loses its protection"
    return ""


def _as_recorded(wish: Route, recorded: Iterable[Route]) -> Route:
    """Return the route that a preview gets for the path and the port of a branch's route."""
    above = (route for route in recorded if f"{wish.path}/".lower().startswith(f"{route.path}/".lower()))
    base = max(above, key=lambda route: (len(route.path), route.path == wish.path))
    options = replace(base.options, strips_prefix=wish.options.strips_prefix)
    return base._replace(path=wish.path, port=wish.port, options=options)


def front_service(service: str, production: Iterable[Route], branch: Mapping[str, Collection[Route]]) -> str:
    """Return the service of a branch that takes the place of ``service``, which has the routes ``production``.

    That is the one with the same host name, or else the one with the same name. Raise ``ValueError`` if there is none.
    """
    hosts = {route.host for route in production if not route.path and not route.options.redirect}
    heirs = [name for name, own in branch.items() if any(route.host in hosts and not route.path for route in own)]
    if service in heirs or (service in branch and not heirs):
        return service
    if heirs:
        return min(heirs)
    remedy = f"give its successor the route with '--route SERVICE={min(hosts)}'" if hosts else "keep that name"
    raise ValueError(f"the preview's URL leads to the service {service}, and this project has none; {remedy}")


def follow(
    template: Template,
    recorded: Mapping[str, Collection[Route]],
    production: Mapping[str, UnitSpec],
    branch: Mapping[str, UnitSpec],
) -> tuple[dict[str, list[Route]], list[str]]:
    """Return the routes of a preview by service, and the names of the branch's routes that it lacks.

    A recorded path keeps its route even if the branch has dropped it. Raise ``ValueError``.
    """
    template = template._replace(service=preview_routes.key_among(template.service, production))
    original = production[template.service].routes if template.service in production else ()
    front = front_service(template.service, original, {name: spec.routes for name, spec in branch.items()})
    owners = {route.path: name if name in branch else front for name, own in recorded.items() for route in own}
    all_recorded = [route for own in recorded.values() for route in own]
    by_path = {route.path: route for route in all_recorded}
    for service, wishes in _wishes(Template(front, _unpinned(template, production)), branch).items():
        for wish in (wish for wish in wishes if wish.options.allow != preview_routes.NOBODY or wish.path in by_path):
            owners[wish.path] = service
            port = wish.port or ("" if wish.path else template.route.port)
            by_path[wish.path] = _as_recorded(wish._replace(port=port), all_recorded)
    found: dict[str, list[Route]] = {}
    for path, route in by_path.items():
        found.setdefault(owners[path], []).append(route)
    for service, own in found.items():
        if problem := bypass(own, all_recorded):
            raise ValueError(f"{service} has {problem}; remove it, or give that path to another service")
    hosts = {route.host for route in branch[front].routes if not route.options.redirect}
    written = (route for spec in branch.values() for route in spec.routes)
    lacking = {route.name for route in written if not _is_represented(route, hosts)}
    return found, sorted(lacking)


def _wishes(template: Template, branch: Mapping[str, UnitSpec]) -> dict[str, list[Route]]:
    """Return the routes that a preview would get if the branch were in production."""
    try:
        return preview_routes.derive(template, branch)
    except ValueError:  # The branch names several ports and no route, so the recorded port stays.
        return {}


def _unpinned(template: Template, production: Mapping[str, UnitSpec]) -> Route:
    """Return the administrator's route, without its port if that only repeats production's."""
    unpinned = template.route._replace(port="")
    wishes = _wishes(Template(template.service, unpinned), production)
    own = preview_routes.with_numbers(wishes).get(template.service, ())
    return unpinned if any(not route.path and route.port == template.route.port for route in own) else template.route


def _is_represented(route: Route, hosts: Collection[str]) -> bool:
    return route.host in hosts and not route.host.startswith((TCP, TLS)) and not route.options.redirect
