"""Measures for how long HTTP routes could not answer, and what that meant for visitors.  Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from ...unitfile.ingress.routes import is_stream
from ..proxy import HOLD_S, RouteCounts, Server, growth
from ..records import RouteRecord
from .interruptions import Interruption

#: The most gaps that are remembered of a route.
GAPS_MAX = 32
#: The most readings with server errors that are remembered of a route, and the seconds by which one may be late.
_READINGS_MAX = 256
_LATE_S = 5.0
#: The seconds by which the end of a pause may follow the new instance that has ended it.
_PAUSE_END_S = 1.0


@dataclass(slots=True)
class _Gap:
    """One time in which a route could not answer."""

    began: float
    #: For how long requests have been held since the last refusal, and the longest such time.
    held_s: float = 0.0
    longest_s: float = 0.0
    refused_s: float = 0.0
    #: Requests have succeeded although they were not held, so the route can do without the missing service.
    has_served: bool = False
    #: The seconds for which a request could be held, and whether the holding has ended although time was left.
    hold_s: int = 0
    is_given_up: bool = False
    #: The held requests have gone to a new instance, and are not refused if the gap ends within these seconds.
    grace_s: float = 0.0

    @property
    def all_refused_s(self) -> float:
        """The time in which requests were refused, also because they had waited for too long."""
        return self.refused_s + max(0.0, self.held_s - self.hold_s)

    def extend(self, seconds: float, is_held: bool) -> None:
        """Add some time. When the holding ends, the requests that have waited are refused too."""
        if is_held:
            self.held_s += seconds
            self.longest_s = max(self.longest_s, self.held_s)
        elif seconds < self.grace_s:
            self.grace_s -= seconds
        else:
            self.grace_s = 0.0
            self.refused_s += self.held_s + seconds
            self.held_s = 0.0


class Gaps:
    """Follows what one ingress tells its proxy. ``routes`` is the table's own mapping, which changes over time."""

    def __init__(self, routes: Mapping[str, RouteRecord]) -> None:
        self._routes = routes
        self._gaps: dict[str, deque[_Gap]] = {}
        # The routes whose last gap is open, each with whether it holds requests. None: it expects no visitors.
        self._open: dict[str, bool | None] = {}
        self._servers: Mapping[str, frozenset[Server]] = {}
        self._noted_at = 0.0
        self._overruns: dict[str, deque[float]] = {}  # by route: when a stop did not wait for its requests
        self._worker = ""
        self._responses: dict[str, tuple[int, ...]] = {}
        self._errors: dict[str, deque[tuple[float, int]]] = {}  # by route: how many were new at each reading

    def observe(
        self,
        servers: Mapping[str, frozenset[Server]],
        held: Collection[str],
        now: float,
        paused: Collection[str] = (),
        failing: Collection[str] = (),
        hold_s: Mapping[str, int] | None = None,
        given_up: Collection[str] = (),
    ) -> None:
        """Note the servers of all routes. A route that has never had one is not interrupted.

        A route also has a gap while a service that it needs is away: it is ``paused`` at first, and then ``failing``.
        ``given_up`` has the failing routes whose time to hold was not over. ``hold_s`` is as in ``Wanted``.
        """
        self._advance(now)
        for route in self._gaps.keys() - servers.keys():
            del self._gaps[route]
        was_open = self._open
        self._open = {}
        for route, some in servers.items():
            if some and route not in paused and route not in failing:
                continue
            if route not in was_open and not self._servers.get(route):
                continue
            if route not in was_open:
                self._gaps.setdefault(route, deque(maxlen=GAPS_MAX)).append(_Gap(now))
            is_held = route in paused if some else route in held
            self._open[route] = is_held if self._expects_visitors(route) else None
            gap = self._gaps[route][-1]
            gap.hold_s = max(gap.hold_s, (hold_s or {}).get(route, HOLD_S))
            gap.is_given_up = gap.is_given_up or route in given_up
            if some and not is_held and was_open.get(route) and not self._servers.get(route):
                gap.grace_s = _PAUSE_END_S
        self._servers = servers

    def note_overruns(self, routes: Iterable[str], now: float) -> None:
        """Note that a service has been stopped while these routes had requests in flight."""
        self._overruns = {route: times for route, times in self._overruns.items() if route in self._routes}
        for route in routes:
            if not is_stream(route):
                self._overruns.setdefault(route, deque(maxlen=GAPS_MAX)).append(now)

    def note_responses(self, counts: Mapping[str, RouteCounts], now: float, worker: str = "") -> None:
        """Take a reading of the counters of one of the proxy's workers."""
        has_reloaded = worker != self._worker
        self._worker = worker
        before = self._responses
        self._responses = {route: one.responses for route, one in counts.items() if self._has_had_servers(route)}
        self._errors = {route: errors for route, errors in self._errors.items() if route in counts}
        for route, responses in self._responses.items():
            if not (new := growth(before.get(route, ()), responses, has_reloaded)):
                continue
            *others, errors = new
            if errors:
                self._errors.setdefault(route, deque(maxlen=_READINGS_MAX)).append((now, errors))
            elif any(others) and self._open.get(route) is False:
                self._gaps[route][-1].has_served = True

    def _has_had_servers(self, route: str) -> bool:
        is_known = route in self._routes and (bool(self._servers.get(route)) or route in self._open)
        return is_known and self._expects_visitors(route)

    def of_application(self, application: str, since: float, until: float, now: float) -> list[Interruption]:
        """Sum up the gaps that have begun between two times. The empty name stands for all applications."""
        self._advance(now)
        found = []
        for route in sorted(self._gaps.keys() | self._errors.keys() | self._overruns.keys()):
            record = self._routes.get(route)
            if record is None or application not in ("", record.service.partition(".")[2]):
                continue
            gaps = [gap for gap in self._gaps.get(route, ()) if since <= gap.began <= until]
            errors = sum(count for at, count in self._errors.get(route, ()) if since <= at <= until + _LATE_S)
            seen = Interruption(
                route,
                waited_s=round(max((min(gap.longest_s, gap.hold_s) for gap in gaps), default=0.0), 1),
                refused_s=round(sum(gap.all_refused_s for gap in gaps), 1),
                errors=errors,
                has_served=any(gap.has_served for gap in gaps),
                is_holding=bool(gaps and self._open.get(route) and gaps[-1] is self._gaps[route][-1]),
                exceeded_hold=any(gap.all_refused_s and gap.longest_s and not gap.is_given_up for gap in gaps),
                exceeded_finish=any(since <= at <= until for at in self._overruns.get(route, ())),
            )
            if seen.waited_s or seen.refused_s or seen.errors or seen.is_holding or seen.exceeded_finish:
                found.append(seen)
        return found

    def _expects_visitors(self, route: str) -> bool:
        """Return whether a route should forward requests, and is not stopped or in maintenance on purpose."""
        record = self._routes[route]
        return not (is_stream(route) or record.is_stopped or record.maintenance or record.options.redirect)

    def _advance(self, now: float) -> None:
        for route, is_held in self._open.items():
            if is_held is not None:
                self._gaps[route][-1].extend(now - self._noted_at, is_held)
        self._noted_at = now
