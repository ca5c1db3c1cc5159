"""For how long a route holds its visitors, and for how long its requests in flight delay a stop.  Pure.

Only a site's owner knows how long its clients wait, so the times are route options. A long ``finish=`` extends the
hold of every route of the stop, because they all wait for it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from ..unitfile.ingress.route_options import HOLD_S, NO_OPTIONS, RouteOptions
from .records import RouteRecord


def options_of(routes: Mapping[str, RouteRecord], route: str) -> RouteOptions:
    """Return the options of a route, or the defaults if it has no record."""
    record = routes.get(route)
    return record.options if record is not None else NO_OPTIONS


def hold_of(options: RouteOptions) -> int:
    """Return the seconds for which a route holds its visitors, unless a long ``finish=`` extends them."""
    return options.hold_s or HOLD_S


def finish_of(routes: Iterable[RouteOptions], default_s: float) -> float:
    """Return the seconds for which a stop waits for the requests in flight of all these routes."""
    return max((options.finish_s or default_s for options in routes), default=default_s)


def extension_of(routes: Iterable[RouteOptions], default_s: float) -> float:
    """Return the seconds by which that wait can exceed its default.  Each route that the stop holds gets them."""
    return max(0.0, finish_of(routes, default_s) - default_s)
