"""The routes that a service has in its Compose file, and what they need once their port is not published."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from ...unitfile.ingress import routes
from ..context import Unit
lazy from ...apps.exposure.files import with_options

#: The network of an application's routed services that ask for Docker's default bridge.
_BRIDGE = "default-bridge"


def _values(unit: Unit) -> list[str]:
    """Return the values of ``x-argosy.route``. Each becomes a line of ``Route=``."""
    given = unit.service.extension.route
    return [given] if isinstance(given, str) else given


def texts(unit: Unit) -> list[str]:
    """Return the routes of ``x-argosy.route``."""
    return [route for value in _values(unit) for route in _routes_in(value)]


def _routes_in(value: str) -> list[str]:
    """Spaces separate the routes of a value, unless it sets a header, which may contain them."""
    return [value] if ",header=" in value else value.split()


def parsed(unit: Unit) -> list[routes.Route]:
    """Return the valid routes of ``x-argosy.route`` and of adopted labels. The check of the unit reports the others."""
    found = []
    for text in (*texts(unit), *unit.label_routes):
        with suppress(ValueError):
            found.append(routes.parse(text))
    return found


def lacks_port(route: str) -> bool:
    """Return whether a route leads to whichever port is published first."""
    return "port" not in dict(routes.parts_of(route)) and not route.startswith(routes.TLS)


def rewrite(unit: Unit, change: Callable[[str], str]) -> None:
    """Apply a function to each route of ``x-argosy.route``. Routes that share a line stay in it."""
    changed = [" ".join(map(change, _routes_in(value))) for value in _values(unit)]
    unit.service.extension = replace(unit.service.extension, route=changed)


def lead_to(unit: Unit, port: int) -> None:
    """Give the routes that name no port this one, so that they do not turn to the next published port."""

    def explicit(route: str) -> str:
        return with_options(route, [("port", str(port))]) if lacks_port(route) else route

    rewrite(unit, explicit)
    for route in unit.label_routes:
        unit.text.replace_word("X-Argosy.Route", route, explicit(route))


def leave_bridge(unit: Unit) -> None:
    """The ingress cannot reach Docker's default bridge.  Its substitute is just as separate from other networks."""
    if unit.service.network_mode == "bridge":
        unit.service.network_mode = ""
        unit.service.networks = {_BRIDGE: None}
        unit.text.note("network_mode", f"for its route, it is in the private network {_BRIDGE} instead of bridge")
