"""Remembers for a while which routes have changed instances, and which withdrawn instances are being stopped."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sized

from ..records import EndpointRecord
from ..withdrawal import CONFIRM_S_MAX
from .holds import extension_of, hold_of, options_of
from .proxy import HOLD_S
from .table import RouteTable, instance_id

#: The seconds that an instance has after its stop signal to close its streams itself: at most, and if its record does
#: not tell its stop timeout.
_GOODBYE_S_MAX = 10.0
_GOODBYE_S = 5.0


class Handovers:
    """Follows the changes of a table's endpoints; each counts for as long as its route holds requests."""

    def __init__(self, table: RouteTable) -> None:
        self._table = table
        self._routes: dict[str, float] = {}  # with the time of the last change
        self._failing: dict[str, float] = {}  # the routes that lose instances unannounced, and since when
        self._extended: dict[str, tuple[float, float]] = {}  # by route: the time of a withdrawal, and its extension
        self._stopping: dict[str, float] = {}  # by instance, from when on its streams are closed
        self._reached: dict[str, float] = {}  # by route, when the proxy could last connect to an instance

    def note(self, key: bytes, before: EndpointRecord | None, after: EndpointRecord | None, now: float) -> None:
        """An endpoint has changed.  A new one counts too: without a health check, it may not be listening yet."""
        for record in filter(None, (before, after)):
            self._routes.update(dict.fromkeys(record.routes, now))
            for route in record.routes:
                if record.withdrawal:
                    self._failing.pop(route, None)
                elif after is None:
                    self._failing.setdefault(route, now)
        if after is not None and after.withdrawal:
            options = (options_of(self._table.routes, route) for route in after.routes)
            if extension_s := extension_of(options, CONFIRM_S_MAX):
                self._extended.update(dict.fromkeys(after.routes, (now, extension_s)))
        if after is not None:
            self._stopping.pop(instance_id(key), None)
        elif before is not None and before.withdrawal:
            self._stopping[instance_id(key)] = now + _goodbye_s(before)

    def note_route(self, route: str, now: float) -> None:
        """The record of a route has changed: it may have passed to a service that does not run yet."""
        if route not in self._routes:
            self._failing.pop(route, None)
        self._routes[route] = now

    def expect(self, route: str, now: float) -> None:
        """The machine of a route's last instance is lost or back.  Neither is a crash, so the wait begins anew."""
        self._routes[route] = now
        self._failing.pop(route, None)

    def note_reached(self, routes: Iterable[str], now: float) -> None:
        """The proxy can connect to an instance of each of these routes."""
        recent = {route: at for route, at in self._reached.items() if now - at < self._hold_s(route)}
        self._reached = recent | dict.fromkeys(routes, now)

    def guarded(self, servers: Mapping[str, Sized]) -> frozenset[str]:
        """The routes with servers that were reached a moment ago.  A power cut is announced only when a lease ends."""
        return frozenset(route for route in self._reached if servers.get(route))

    def held(self, now: float) -> frozenset[str]:
        """The routes that expect an instance, so that requests wait for one.  A crash loop does not prolong that."""
        self._routes = {
            route: at for route, at in self._routes.items() if now - at < HOLD_S or now < self._end_of_hold(route)
        }
        self._extended = {route: one for route, one in self._extended.items() if route in self._routes}
        self._forget_crashes(now)
        records = self._table.routes
        expecting = (route for route in self._routes if now < self._end_of_hold(route))
        return frozenset(route for route in expecting if route in records and not records[route].is_stopped)

    def extensions(self) -> dict[str, float]:
        """The seconds that a long ``finish=`` adds to the holds of the routes whose instances have been withdrawn."""
        return {route: seconds for route, (_, seconds) in self._extended.items()}

    def _hold_s(self, route: str) -> int:
        return hold_of(options_of(self._table.routes, route))

    def _end_of_hold(self, route: str) -> float:
        began = self._failing.get(route, self._routes[route])
        if route in self._extended and route not in self._failing:
            withdrawn_at, extension_s = self._extended[route]
            began = max(began, withdrawn_at + extension_s)
        return began + self._hold_s(route)

    def _forget_crashes(self, now: float) -> None:
        """Renew the hold of each route that has had the same instances for :data:`HOLD_S` seconds."""
        quiet = [route for route in self._failing if now - self._routes.get(route, -math.inf) >= HOLD_S]
        servers = self._table.servers() if quiet else {}
        for route in quiet:
            if route not in servers or servers[route]:
                del self._failing[route]

    def signaled(self, now: float) -> dict[str, float]:
        """The instances that may still close their streams themselves, each with the seconds that it has left."""
        return {instance: due - now for instance, due in self._stopping.items() if due > now}

    def stopping(self, now: float) -> frozenset[str]:
        """The instances that have had their time to close their streams."""
        self._stopping = {instance: due for instance, due in self._stopping.items() if now - due < HOLD_S}
        return frozenset(instance for instance, due in self._stopping.items() if due <= now)


def _goodbye_s(record: EndpointRecord) -> float:
    """Leave half the stop timeout to a server that waits for its clients, so that it can still exit by itself."""
    return min(record.stop_timeout / 2, _GOODBYE_S_MAX) if record.stop_timeout else _GOODBYE_S
