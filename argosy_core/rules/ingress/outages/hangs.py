"""Tells from the figures of the ingresses whether a release keeps a site's visitors waiting.  Pure.

The ingresses have only counters, so no single request is followed. A request that succeeds never outweighs those that
do not, because a static file needs no database.
"""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Collection, Mapping
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from ..haproxy.response_times import BOUNDS_MS, ResponseTimes
from .lapses import Lapse, Lapses
lazy from ..proxy import Statistics, Traffic

#: A site hangs once this many requests have waited or failed for this many seconds.
HANG_S = 15.0
REQUESTS_MIN = 3
#: A route has long polls if this share of its responses has been slow. It then gets this multiple of the seconds.
_SLOW_SHARE = 0.05
LONG_POLL_FACTOR = 5
#: The requests that a working route has open at a time may grow to this multiple of those before the release.
_USUAL_FACTOR = 2


class Load(Struct, frozen=True):
    """What one ingress has sent to the instances of a route since its last reload, and how many have answered."""

    requests: int
    #: Interim responses, such as ``100 Continue``, do not count.
    responses: int
    #: Its responses often take long, as those of long polls do.
    is_slow: bool = False
    #: The responses with a status of 5xx.
    errors: int = 0
    #: The requests that are waiting for their responses to begin.
    waiting: int = 0
    #: The requests that the ingress is holding, and those that it has answered itself with a status of 5xx.
    held: int = 0
    refused: int = 0
    #: The responses with a status of 4xx.
    client_errors: int = 0
    #: Some request has got a status of 5xx a short while ago.
    has_failed: bool = False

    @property
    def successes(self) -> int:
        """The responses that are no server errors."""
        return self.responses - self.errors


def loads_of(traffic: Mapping[tuple[str, str], Traffic], statistics: Statistics) -> dict[str, Load]:
    """Add up the traffic of each route's instances."""
    by_route: defaultdict[str, list[Traffic]] = defaultdict(list)
    for (route, _), counts in traffic.items():
        by_route[route].append(counts)
    return {
        route: Load(
            requests=sum(one.requests for one in instances),
            responses=sum(one.responses - one.informational + one.upgrades for one in instances),
            is_slow=_is_slow(statistics.times.get(route, ResponseTimes())),
            errors=sum(one.errors for one in instances),
            waiting=statistics.waiting_requests.get(route, 0),
        )
        for route, instances in by_route.items()
    }


def site_loads(
    traffic: Mapping[tuple[str, str], Traffic], statistics: Statistics, failing: Collection[str]
) -> dict[str, Load]:
    """Add the requests that reach no instance. ``failing`` has the routes that have failed a short while ago."""
    forwarded = loads_of(traffic, statistics)
    loads = {}
    for route, counts in statistics.routes.items():
        load = forwarded.get(route, Load(0, 0))
        *_, client_errors, server_errors = counts.responses
        loads[route] = replace(
            load,
            held=statistics.held_requests.get(route, 0),
            refused=max(0, server_errors - load.errors),
            client_errors=client_errors,
            has_failed=route in failing,
        )
    return loads


def _is_slow(times: ResponseTimes) -> bool:
    """A request that the ingress has held says nothing about the application."""
    direct = times.counts - times.held
    return direct[len(BOUNDS_MS)] > _SLOW_SHARE * direct.total()


class _Reading(NamedTuple):
    at: float
    load: Load


class _Streak:
    """Counts requests that end badly. A short burst does not count."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._counts: deque[tuple[float, int]] = deque()
        self._since = 0.0

    def add(self, count: int, now: float) -> None:
        while self._counts and self._counts[0][0] < now - self._seconds:
            self._counts.popleft()
        if not self._counts:
            self._since = now
        if count > 0:
            self._counts.append((now, count))

    def lasting(self) -> int:
        """Return those of the last ``seconds``, if they have gone on for that long."""
        has_lasted = bool(self._counts) and self._counts[-1][0] - self._since >= self._seconds
        return self.recent() if has_lasted else 0

    def recent(self) -> int:
        """Return those of the last ``seconds``."""
        return sum(count for _, count in self._counts)


class _Route:
    """Follows one route on one ingress. Its first load shows what was usual before the release."""

    def __init__(self, usual: Load, now: float) -> None:
        #: Whether an instance has given a server error between the last two loads.
        self.has_erred = False
        self._usual = usual
        self._seconds = HANG_S * LONG_POLL_FACTOR if usual.is_slow else HANG_S
        # The requests that have failed or were given up, even if that was usual. A reset of the counters keeps them.
        self._unanswered = _Streak(self._seconds)
        self._noted_at = now
        self._begin(usual)

    @property
    def patience_s(self) -> float:
        """The seconds for which its requests may wait."""
        return self._seconds

    @property
    def was_failing(self) -> bool:
        """Whether its requests were failing or piling up before the release."""
        return self._usual.has_failed or self._usual.waiting + self._usual.held >= REQUESTS_MIN

    def _begin(self, load: Load) -> None:
        self._last = load
        self._readings: deque[_Reading] = deque()
        self._failed = _Streak(self._seconds)
        self._lost = _Streak(self._seconds)  # These have failed, or their visitors have left.

    def note(self, load: Load, now: float) -> bool:
        """Take the next load, and return whether a visitor has been served since the previous one."""
        self.has_erred = load.errors > self._last.errors
        self._noted_at = now
        if load.requests < self._last.requests:  # A reload, or the end of an instance, has reset the counters.
            self._unanswered.add(max(0, self._last.waiting - load.waiting), now)
            self._begin(load)
            return False
        before = self._last
        self._last = load
        readings = self._readings
        readings.append(_Reading(now, load))
        while len(readings) > 1 and readings[1].at <= now - self._seconds:
            readings.popleft()
        errors = max(0, load.errors + load.refused - before.errors - before.refused)
        given_up = _given_up(load) - _given_up(before)
        failed = 0 if self._usual.has_failed else errors
        self._failed.add(failed, now)
        self._lost.add(failed + given_up, now)
        self._unanswered.add(errors + given_up, now)
        return load.successes - load.client_errors > before.successes - before.client_errors

    def is_current(self, now: float) -> bool:
        """Return whether its last load still counts. A busy ingress misses a question now and then."""
        return now - self._noted_at < HANG_S

    def waiting(self) -> int:
        """Return the number of requests that are waiting for an instance or for its response."""
        return self._last.waiting + self._last.held

    def unanswered(self) -> int:
        """Return the number of requests that are waiting, or have just failed."""
        return self.waiting() + self._unanswered.recent()

    def suffering(self) -> int:
        """Return the number of requests that have waited or failed for some seconds."""
        readings = self._readings
        if not readings or readings[-1].at - readings[0].at < self._seconds:
            return 0
        held = min(load.held for _, load in readings)
        waiting = min(load.waiting for _, load in readings)
        failed = self._failed.lasting()
        lost = max(failed, self._lost.lasting())
        successes = self._last.successes - readings[0].load.successes
        if not successes:  # No request that was waiting then has been answered, so later ones queue behind it.
            return held + lost + (self._last.waiting if waiting else 0)
        if self._usual.is_slow:  # Long polls wait, and are given up, on a site that works.
            return held + failed
        # A busy site always has some requests open, and some visitors who leave early.
        unusual = max(0, waiting - _USUAL_FACTOR * self._usual.waiting)
        return held + unusual + (lost if lost > successes else failed)


def _given_up(load: Load) -> int:
    """Return the requests whose visitors have left without a response."""
    return load.requests - load.responses - load.waiting


class Visits(NamedTuple):
    """How the visitors of an application are faring."""

    #: Several requests have waited or failed for some seconds.
    is_hanging: bool = False
    #: The seconds for which nobody has been seen to be served.
    unserved_s: float = 0.0
    #: The seconds since visitors have been served again after an outage.
    resumed_s: float = math.inf
    #: The routes that have begun to answer only with server errors.
    lapses: tuple[Lapse, ...] = ()
    #: The seconds for which the site has been followed.
    watched_s: float = 0.0
    #: The seconds for which a request may wait, or 0 if no ingress has a route.
    patience_s: float = 0.0
    #: The requests that are waiting, or have failed within that time.
    unanswered: int = 0
    #: Those of them that are waiting.
    waiting: int = 0
    #: A new leader has yet to hear from an ingress.
    is_unknown: bool = False
    #: It was failing before the release, and has served nobody since.
    was_down: bool = False
    #: A route gives only errors, but no path that fails is known to have worked before.
    has_only_doubtful_errors: bool = False


class Site:
    """Follows the routes of an application from before its release starts anything, unless ``is_taken_over``."""

    def __init__(self, now: float, is_taken_over: bool = False) -> None:
        self.lapses = Lapses(HANG_S)
        self._routes: dict[tuple[str, str], _Route] = {}
        self._suffering = 0
        self._is_taken_over = is_taken_over
        self._began = now
        self._served_at = now
        self._resumed_at = -math.inf

    def note(self, loads: Mapping[tuple[str, str], Load], now: float) -> None:
        """Take the loads, by ingress and route. An ingress that has not answered is no evidence."""
        if self._is_unknown(now) and loads:
            self._began = now
            self._served_at = now
        served = set()
        for key, load in loads.items():
            if key not in self._routes:
                self._routes[key] = _Route(load, now)
            elif self._routes[key].note(load, now):
                if now - self._served_at >= self._routes[key].patience_s:
                    self._resumed_at = now
                self._served_at = now
                served.add(key[1])
        self.lapses.note(served, (key[1] for key in loads if self._routes[key].has_erred), now)
        self._suffering = sum(self._routes[key].suffering() for key in loads)

    def _is_unknown(self, now: float) -> bool:
        return self._is_taken_over and not self._routes and now - self._began < HANG_S

    def visits(self, now: float) -> Visits:
        """Return the verdict on the loads so far."""
        routes = self._routes.values()
        current = [route for route in routes if route.is_current(now)]
        lapses = self.lapses.found(now)
        # After a takeover, the first loads already show what the release has done. A lapse proves that it had worked.
        was_failing = not lapses and any(route.was_failing for route in routes)
        return Visits(
            is_hanging=self._suffering >= REQUESTS_MIN,
            unserved_s=now - self._served_at,
            resumed_s=now - self._resumed_at,
            lapses=lapses,
            watched_s=now - self._began,
            patience_s=max((route.patience_s for route in routes), default=0.0),
            unanswered=sum(route.unanswered() for route in current),
            waiting=sum(route.waiting() for route in current),
            is_unknown=self._is_unknown(now),
            was_down=self._served_at == self._began and was_failing,
            has_only_doubtful_errors=bool(self.lapses.suspects()) and not lapses,
        )
