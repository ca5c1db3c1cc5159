"""Tells from the counters of the ingresses whether a site has stopped answering.  Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Mapping
from typing import TYPE_CHECKING, NamedTuple

from msgspec import Struct

from .response_times import BOUNDS_MS, ResponseTimes

if TYPE_CHECKING:  # The command line loads this module.
    from .proxy import Traffic

#: The seconds without any answer, and the least requests in that time, after which a site hangs.
HANG_S = 15.0
_REQUESTS_MIN = 3
#: The share of its earlier responses that must have been slow for silence to be usual on a route.
_SLOW_SHARE = 0.05
#: Any route, even a slow one, hangs after this multiple of those seconds without a successful response.
_PATIENCE = 5


class Load(Struct, frozen=True):
    """What one ingress has sent to the instances of a route since its last reload, and how many have answered."""

    requests: int
    responses: int
    #: Its responses often take long, as those of long polls do.
    is_slow: bool = False
    #: The responses with a status of 5xx.
    errors: int = 0
    #: The requests that are known to be waiting for their responses.
    waiting: int = 0

    @property
    def successes(self) -> int:
        """The responses that are no server errors."""
        return self.responses - self.errors

    @property
    def unanswered(self) -> int:
        """The requests that are waiting, and those that have been abandoned."""
        return self.requests - self.responses


def loads_of(
    traffic: Mapping[tuple[str, str], Traffic], open_requests: Mapping[str, int], slow: Container[str]
) -> dict[str, Load]:
    """Add up the traffic of each route's instances."""
    by_route: defaultdict[str, list[Traffic]] = defaultdict(list)
    for (route, _), counts in traffic.items():
        by_route[route].append(counts)
    loads = {}
    for route, instances in by_route.items():
        requests = sum(one.requests for one in instances)
        responses = sum(one.responses for one in instances)
        errors = sum(one.errors for one in instances)
        # The difference includes requests that have timed out, and the open ones include WebSockets.
        waiting = min(requests - responses - sum(one.aborted for one in instances), open_requests.get(route, 0))
        loads[route] = Load(requests, responses, route in slow, errors, max(0, waiting))
    return loads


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
    """Some requests that have not been served, and since when no other has been."""

    requests: int = 0
    since: float = 0.0

    def has_waited(self, seconds: float, now: float) -> bool:
        return self.requests >= _REQUESTS_MIN and now - self.since >= seconds


class Silence:
    """Follows the routes of one service from before its new run starts. Counters are given by ingress and route.

    New requests without any response show a hang quickly. That evidence fails on a slow route, behind a proxy that
    answers with errors, and if all clients were already waiting. So a longer time without any success counts, too.
    """

    def __init__(self) -> None:
        self._loads: Mapping[tuple[str, str], Load] = {}
        # The counters of routes that were slow at first. A hang itself causes slow errors later.
        self._slow: set[tuple[str, str]] = set()
        self._unanswered = _Backlog()
        self._unsuccessful = _Backlog()

    def note(self, loads: Mapping[tuple[str, str], Load], now: float) -> None:
        """Take the counters. One that is missing or has been reset may hide an answer, so the count begins anew."""
        before = self._loads
        self._loads = loads
        self._slow.update(key for key, load in loads.items() if load.is_slow and key not in before)
        if loads.keys() != before.keys() or any(load.requests < before[key].requests for key, load in loads.items()):
            self._unanswered = _Backlog()
            self._unsuccessful = _Backlog()
            return
        self._note_responses(before, now)
        self._note_successes(before, now)

    def _note_responses(self, before: Mapping[tuple[str, str], Load], now: float) -> None:
        loads = self._loads
        requests, since = self._unanswered
        if not requests or any(load.responses != before[key].responses for key, load in loads.items()):
            since = now
        growth = sum(loads[key].unanswered - before[key].unanswered for key in loads.keys() - self._slow)
        self._unanswered = _Backlog(max(0, requests + growth), since)

    def _note_successes(self, before: Mapping[tuple[str, str], Load], now: float) -> None:
        loads = self._loads
        requests, since = self._unsuccessful
        waiting = sum(load.waiting for load in loads.values())
        if any(load.successes != before[key].successes for key, load in loads.items()):
            self._unsuccessful = _Backlog(waiting, now)
        else:
            new = sum(load.requests - before[key].requests for key, load in loads.items())
            self._unsuccessful = _Backlog(max(requests + new, waiting), since if requests else now)

    def is_hanging(self, now: float, seconds: float = HANG_S) -> bool:
        """Return whether several requests have had no response for some seconds, or no success for much longer."""
        return self._unanswered.has_waited(seconds, now) or self._unsuccessful.has_waited(_PATIENCE * seconds, now)
