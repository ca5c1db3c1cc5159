"""Tells from the counters of the ingresses whether a site has stopped answering.  Pure."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import NamedTuple

from msgspec import Struct

from .response_times import BOUNDS_MS, ResponseTimes

#: The seconds without any answer, and the least requests in that time, after which a site hangs.
HANG_S = 15.0
_REQUESTS_MIN = 3
#: The share of its earlier responses that must have been slow for silence to be usual on a route.
_SLOW_SHARE = 0.05
#: How many times as long such a route may be silent. It is not exempt, because an outage also causes slow responses.
_SLOW_PATIENCE = 5


class Load(Struct, frozen=True):
    """What one ingress has sent to the instances of a route since its last reload, and how many have answered."""

    requests: int
    responses: int
    #: Its responses often take long, as those of long polls do.
    is_slow: bool = False

    @property
    def unanswered(self) -> int:
        """The requests that are waiting, and those that have been abandoned."""
        return self.requests - self.responses


class _SlowCounts(NamedTuple):
    """A route's responses, the slow ones among them, and those of the slow ones that have followed a hold."""

    total: int = 0
    slow: int = 0
    excused: int = 0


class SlowRoutes:
    """The routes whose responses have often exceeded the last bound of their histogram.

    A request that the ingress has held says nothing about the application, and on a quiet route one would be enough.
    """

    def __init__(self) -> None:
        self._counts: dict[str, _SlowCounts] = {}

    def note(self, times: Mapping[str, ResponseTimes], held: Container[str]) -> None:
        """Take a reading, which a reload resets. The new responses of the ``held`` routes may have waited."""
        before = self._counts
        self._counts = {}
        for route, own in times.items():
            total = own.counts.total()
            slow = own.counts[len(BOUNDS_MS)]
            known = before.get(route, _SlowCounts())
            if total < known.total or slow < known.slow:
                known = _SlowCounts()
            excused = known.excused + (slow - known.slow if route in held else 0)
            self._counts[route] = _SlowCounts(total, slow, excused)

    def __contains__(self, route: object) -> bool:
        total, slow, excused = self._counts.get(str(route), _SlowCounts())
        return slow - excused > _SLOW_SHARE * (total - excused)


class _Backlog(NamedTuple):
    """The requests that have been left unanswered, and since when nothing has been answered."""

    requests: int = 0
    since: float = 0.0

    def grown(self, growth: int, has_answered: bool, now: float) -> _Backlog:
        since = now if has_answered or not self.requests else self.since
        return _Backlog(max(0, self.requests + growth), since)

    def has_waited(self, seconds: float, now: float) -> bool:
        return self.requests >= _REQUESTS_MIN and now - self.since >= seconds


class Silence:
    """Follows the routes of one service from before its new run starts. Counters are given by ingress and route."""

    def __init__(self) -> None:
        self._loads: Mapping[tuple[str, str], Load] = {}
        # The counters of routes that were slow at first. A hang itself causes slow errors later.
        self._slow: set[tuple[str, str]] = set()
        self._of_quick_routes = _Backlog()
        self._of_all_routes = _Backlog()

    def note(self, loads: Mapping[tuple[str, str], Load], now: float) -> None:
        """Take the counters. One that is missing or has been reset may hide an answer, so the count begins anew."""
        before = self._loads
        self._loads = loads
        self._slow.update(key for key, load in loads.items() if load.is_slow and key not in before)
        if loads.keys() != before.keys() or any(load.requests < before[key].requests for key, load in loads.items()):
            self._of_quick_routes = _Backlog()
            self._of_all_routes = _Backlog()
            return
        has_answered = any(load.responses != before[key].responses for key, load in loads.items())
        growth = {key: load.unanswered - before[key].unanswered for key, load in loads.items()}
        quick_growth = sum(growth[key] for key in growth.keys() - self._slow)
        self._of_quick_routes = self._of_quick_routes.grown(quick_growth, has_answered, now)
        self._of_all_routes = self._of_all_routes.grown(sum(growth.values()), has_answered, now)

    def is_hanging(self, now: float, seconds: float = HANG_S) -> bool:
        """Return whether several requests are waiting, and none at all has been answered for some seconds."""
        slow_s = _SLOW_PATIENCE * seconds
        return self._of_quick_routes.has_waited(seconds, now) or self._of_all_routes.has_waited(slow_s, now)
