"""The requests of applications: their rates from HAProxy's counters, and what their series say.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from heapq import nlargest
from itertools import pairwise
from operator import add

from ..ingress.haproxy.response_times import BOUNDS_MS
from ..ingress.proxy import Statistics, growth
from .series import REQUEST_COLUMNS, Column, Row
from .values import RequestFigures

#: The most applications whose requests one ingress records at a time. It takes the busiest.
APPLICATIONS_MAX = 250


class RequestMeter:
    """Follows the counters of one HAProxy. It keeps one reading, and nothing about applications without requests."""

    def __init__(self) -> None:
        #: By application, its requests in a second between the last two readings, as a row of ``REQUEST_COLUMNS``.
        self.rates: dict[str, Row] = {}
        self._last: tuple[Statistics, float] | None = None

    def observe(self, statistics: Statistics | None, application_of: Callable[[str], str], now: float) -> None:
        """Note a reading, or that there is none. ``application_of`` maps a route to its application, if it has one."""
        self.rates = {}
        if statistics is None:
            return
        before, then = self._last or (statistics, now)
        self._last = statistics, now
        is_same = (statistics.routes, statistics.times, statistics.worker) == (
            before.routes,
            before.times,
            before.worker,
        )
        if now <= then or is_same:
            return
        totals: dict[str, list[int]] = {}
        for route in statistics.routes:
            counts = _counts_since(before, statistics, route)
            if any(counts) and (application := application_of(route)):
                totals[application] = list(map(add, counts, totals.get(application, [0] * len(counts)), strict=False))
        for application in nlargest(APPLICATIONS_MAX, totals, key=totals.__getitem__):
            self.rates[application] = [count / (now - then) for count in totals[application]]


def _counts_since(before: Statistics, after: Statistics, route: str) -> list[int]:
    has_reloaded = after.worker != before.worker
    responses = growth(_responses(before, route), _responses(after, route), has_reloaded)
    return [*responses, *growth(_buckets(before, route), _buckets(after, route), has_reloaded)]


def _responses(statistics: Statistics, route: str) -> list[int]:
    """Return the number of all responses of a route, and of those with a status of 5xx."""
    by_class = statistics.routes[route].responses if route in statistics.routes else ()
    return [sum(by_class), sum(by_class[4:])]


def _buckets(statistics: Statistics, route: str) -> list[int]:
    times = statistics.times.get(route)
    return [times.counts[bucket] if times is not None else 0 for bucket in range(len(BOUNDS_MS) + 1)]


def by_step(series: Mapping[str, Column]) -> dict[str, Column]:
    """Turn the columns of ``REQUEST_COLUMNS`` into one column for each field of :class:`RequestFigures`."""
    steps = [_figures_of(row) for row in _rows(series)]
    fields = RequestFigures.__struct_fields__
    return {name: [getattr(step, name) if step is not None else None for step in steps] for name in fields}


def average(series: Mapping[str, Column]) -> RequestFigures | None:
    """Return the figures of all steps that were measured, or None if there are none."""
    rows = [[value or 0.0 for value in row] for row in _rows(series) if row[0] is not None]
    return _figures_of([sum(column) / len(rows) for column in zip(*rows, strict=True)]) if rows else None


def _rows(series: Mapping[str, Column]) -> list[Row]:
    return list(zip(*(series[name] for name in REQUEST_COLUMNS), strict=True))


def _figures_of(row: Row) -> RequestFigures | None:
    if row[0] is None:
        return None
    requests, errors, *buckets = (value or 0.0 for value in row)
    return RequestFigures(requests, errors, _quantile_s(buckets, 0.5), _quantile_s(buckets, 0.95))


def _quantile_s(buckets: Sequence[float], share: float) -> float | None:
    """Estimate a quantile as if each bucket's responses were spread evenly. It is at most the last bound."""
    rest = share * sum(buckets)
    if not rest:
        return None
    for (low, high), count in zip(pairwise((0, *BOUNDS_MS)), buckets, strict=False):
        if rest <= count:
            return (low + (high - low) * rest / count) / 1000
        rest -= count
    return BOUNDS_MS[-1] / 1000
