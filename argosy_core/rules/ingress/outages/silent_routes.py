"""Finds the routes whose instances accept requests and answer none.  Pure."""

from __future__ import annotations

from collections.abc import Mapping

from ..proxy import RouteCounts, Statistics, Traffic
from .hangs import LONG_POLL_FACTOR, REQUESTS_MIN, Load, loads_of

#: The seconds without any answer after which a route is down. Long polls are answered sooner.
SILENT_S = 60.0
#: The most routes that are followed at a time. Each costs a question to the proxy at every reading.
_FOLLOWED_MAX = 32
#: The bytes that a request has at most if it is no upload.
_REQUEST_BYTES = 8192


def _is_uploading(before: Traffic, after: Traffic) -> bool:
    """The bytes of a request may be counted one reading later than the request."""
    return after.received_bytes - before.received_bytes > _REQUEST_BYTES * (after.requests - before.requests + 1)


class SilentRoutes:
    """Follows the routes that have visitors, on one ingress."""

    def __init__(self) -> None:
        self._counts: Mapping[str, RouteCounts] = {}
        self._traffic: Mapping[tuple[str, str], Traffic] = {}
        self._loads: Mapping[str, Load] = {}
        self._due_at: dict[str, float] = {}  # by route: when its waiting requests will have had no answer for too long

    def choose(self, statistics: Statistics) -> tuple[str, ...]:
        """Return the routes whose traffic must be read. Those with the most open requests are preferred."""
        before = self._counts
        counts = self._counts = statistics.routes
        waiting = statistics.open_requests
        visited = (route for route, own in counts.items() if waiting.get(route) or own != before.get(route, own))
        return tuple(sorted(visited, key=lambda route: -waiting.get(route, 0))[:_FOLLOWED_MAX])

    def note(self, traffic: Mapping[tuple[str, str], Traffic], statistics: Statistics, now: float) -> None:
        """Take the traffic of the chosen routes, by route and instance. The other routes are forgotten."""
        before = self._loads
        due_at = self._due_at
        uploading = {key[0] for key, counts in traffic.items() if _is_uploading(self._traffic.get(key, counts), counts)}
        self._traffic = traffic
        self._loads = loads_of(traffic, statistics)
        self._due_at = {}
        for route, load in self._loads.items():
            if (
                route in due_at
                and load.waiting
                and load.responses == before[route].responses
                and route not in uploading
            ):
                self._due_at[route] = due_at[route]
            elif load.waiting:
                self._due_at[route] = now + (SILENT_S * LONG_POLL_FACTOR if load.is_slow else SILENT_S)

    def silent(self, now: float) -> list[str]:
        """Return the routes on which several requests are waiting, and none has been answered for a long time."""
        return [route for route, at in self._due_at.items() if now >= at and self._loads[route].waiting >= REQUESTS_MIN]
