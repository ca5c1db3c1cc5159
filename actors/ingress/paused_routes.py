"""Follows the pauses that the scheduler orders, and ends them in time even if the store falls silent."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping
from typing import NamedTuple

from argosy_core.rules.ingress.holds import hold_of, options_of
from argosy_core.rules.ingress.pauses import PAUSES, Pause
from argosy_core.rules.ingress.records import RouteRecord
from argosy_core.rules.records import endpoint_key, name_in
from argosy_core.rules.records.sides import local_names
from argosy_core.rules.withdrawal import DELAY_S
from argosy_core.store.store import Item

from ..store_client import StoreClient

#: The age in seconds of a record that a leader has left behind.  It allows for wrong clocks.
_ABANDONED_S = 300.0
#: Seconds by which a timer is set late.  Rounding could otherwise leave a rest that is too short for the clock.
_LATE_S = 0.01


class Order(NamedTuple):
    """One stored version of a pause, and the unit that stops for it."""

    unit: str
    revision: int
    pause: Pause


class PausedRoutes:
    """Each pause holds a route for at most that route's time, by this machine's clock."""

    def __init__(
        self,
        owner: StoreClient,
        wall: Callable[[], float] | None,
        on_change: Callable[[], None],
        records: Mapping[str, RouteRecord] | None = None,
    ) -> None:
        """``records`` is the table's own mapping of the routes, which changes over time."""
        self._records = records if records is not None else {}
        self._owner = owner
        self._wall = wall
        self._on_change = on_change
        self._stored: dict[bytes, Order] = {}
        self._began: dict[Order, float] = {}  # the stored orders, and those that were stored a moment ago
        self._mirror = owner.mirror(PAUSES, self._on_pauses, self._on_pause)

    def stop(self) -> None:
        """Stop following the store."""
        self._owner.drop_mirror(self._mirror)
        self._began.clear()

    def routes(self) -> frozenset[str]:
        """Return the routes whose new requests must wait."""
        return frozenset(route for route, _ in self._held())

    def failing(self) -> set[str]:
        """Return the routes that are no longer held, although the service that they need is still away."""
        pairs = ((order, (*order.pause.failing, *order.pause.routes)) for order in self._stored.values())
        return {route for order, routes in pairs for route in routes if not self._is_held(order, route)}

    def given_up(self) -> set[str]:
        """Return those of them that had time left: a failed start has ended their pause."""
        pauses = (order.pause for order in self._stored.values())
        return {route for pause in pauses for route in pause.failing if self._limit_s(pause, route) > 0}

    def extensions(self) -> dict[str, float]:
        """Return the seconds that a long ``finish=`` adds to the holds of the paused routes."""
        extended = sorted((pause.extra_s, route) for route, pause in self._held() if pause.extra_s > 0)
        return {route: seconds for seconds, route in extended}

    def exempt(self) -> frozenset[tuple[str, str]]:
        """Return the pairs of a paused route and an address whose requests must not wait."""
        return frozenset((route, address) for route, pause in self._held() for address in pause.exempt)

    def awaited(self, endpoints: Container[bytes]) -> Iterator[Order]:
        """Yield the orders whose units still serve on their old machines, and so may be waiting for a confirmation."""
        for order in self._stored.values():
            pause = order.pause
            keys = (endpoint_key(pause.service, pause.machine, name) for name in local_names(order.unit))
            if pause.routes and any(key in endpoints for key in keys):
                yield order

    def _on_pauses(self, items: dict[bytes, Item]) -> None:
        for key in sorted({*self._stored, *items}):
            self._on_pause(key, items.get(key), None)

    def _on_pause(self, key: bytes, item: Item | None, _: Item | None) -> None:
        known = self._stored.get(key)
        if known is not None:
            if item is not None and item.mod == known.revision:
                return
            del self._stored[key]
            # The machines of the clients must learn the new address first.
            self._owner.after(DELAY_S, lambda: self._drop(known))
        if item is None:
            return
        pause = Pause.load(item.value)
        if self._wall is not None and self._wall() - pause.since >= _ABANDONED_S + max(0.0, pause.extra_s):
            return
        order = Order(pause.former or name_in(PAUSES, key), item.mod, pause)
        now = self._owner.now()
        began = self._began.get(known, now) if known is not None and known.pause.since == pause.since else now
        self._stored[key] = order
        self._began[order] = began
        for limit_s in sorted({self._limit_s(pause, route) for route in pause.routes}):
            self._owner.after(max(began + limit_s - now, 0.0) + _LATE_S, self._on_change)
        self._on_change()

    def _drop(self, order: Order) -> None:
        if self._began.pop(order, None) is not None:
            self._on_change()

    def _held(self) -> Iterator[tuple[str, Pause]]:
        for order in self._began:
            yield from ((route, order.pause) for route in order.pause.routes if self._is_held(order, route))

    def _is_held(self, order: Order, route: str) -> bool:
        if order not in self._began or route not in order.pause.routes:
            return False
        return self._owner.now() - self._began[order] < self._limit_s(order.pause, route)

    def _limit_s(self, pause: Pause, route: str) -> float:
        return hold_of(options_of(self._records, route)) + pause.extra_s
