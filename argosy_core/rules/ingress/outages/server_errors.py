"""Finds the routes that answer only with server errors or not at all, from HAProxy's counters.  Pure.

Client errors count neither way: scanners cause them, and HAProxy refuses some requests without asking an instance.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec import Struct

from ..proxy import RouteCounts, growth
from .silent_routes import SILENT_S

#: The fewest readings with errors that make an outage.
READINGS_MIN = 3
#: The fewest seconds between the first and the last of them.
SPAN_S = 20.0
#: The most readings with errors that are kept for a route.  Together they must be able to exceed ``SPAN_S``.
READINGS_MAX = 8
#: Seconds after which an error no longer counts.
KEPT_S = 3600.0
#: Seconds for which a route counts as failing after any error, even if other requests succeed.
FAILING_S = 60.0


class Answers(Struct, frozen=True):
    """How many seconds ago one ingress saw a route's last success, and the errors that have followed it."""

    success_s: float | None
    errors_s: tuple[float, ...]
    #: Its requests are waiting, and none has been answered for a long time.
    is_silent: bool = False


@dataclass(slots=True)
class _Route:
    #: The counters of the last reading.  They are empty if no instance was getting the requests.
    responses: tuple[int, ...] = ()
    success_at: float | None = None
    #: All responses with a status of 5xx at the last reading, whoever has sent them, and when they last grew.
    failures: tuple[int, ...] = ()
    failed_at: float = -math.inf
    errors_at: deque[float] = field(default_factory=lambda: deque(maxlen=READINGS_MAX))


class AnswerHistory:
    """Follows the counters of one HAProxy."""

    def __init__(self) -> None:
        self._routes: dict[str, _Route] = {}
        self._worker = ""

    def observe(
        self, routes: Mapping[str, RouteCounts], in_maintenance: Collection[str], now: float, worker: str = ""
    ) -> None:
        """Note a worker's counters.  The 503 of a route in maintenance, or of one without instances, does not count."""
        has_reloaded = worker != self._worker
        self._worker = worker
        self._routes = {name: self._routes.get(name) or _Route() for name in routes}
        for name, counts in routes.items():
            route = self._routes[name]
            if any(growth(route.failures, counts.responses[-1:], has_reloaded)):
                route.failed_at = now
            route.failures = counts.responses[-1:]
            responses = counts.responses if counts.servers_up and name not in in_maintenance else ()
            new = growth(route.responses, responses, has_reloaded)
            seen = {f"{digit}xx" for digit, count in enumerate(new, 1) if count}
            route.responses = responses
            if seen - {"4xx", "5xx"}:
                route.success_at = now
                route.errors_at.clear()
            elif "5xx" in seen:
                route.errors_at.append(now)

    def failing(self, now: float) -> set[str]:
        """Return the routes on which any request has failed a short while ago."""
        return {name for name, route in self._routes.items() if now - route.failed_at < FAILING_S}

    def answers(self, now: float) -> dict[str, Answers]:
        """Return the history of each route that has one."""
        found = {}
        for name, route in self._routes.items():
            success_s = now - route.success_at if route.success_at is not None else None
            if success_s is not None or route.errors_at:
                found[name] = Answers(success_s, tuple(now - at for at in route.errors_at))
        return found


def answers_nothing(answers: Sequence[Answers]) -> bool:
    """Return whether a route is silent for one ingress, and no other has seen it succeed meanwhile."""
    has_succeeded = any(one.success_s is not None and one.success_s < SILENT_S for one in answers)
    return any(one.is_silent for one in answers) and not has_succeeded


def has_only_errors(answers: Sequence[Answers], release_s: float = math.inf) -> bool:
    """Return whether a route keeps failing, and no ingress has seen it succeed since.

    Its last release ended ``release_s`` ago.  That may have caused the errors or cured them, so one must follow it.
    """
    successes = [one.success_s for one in answers if one.success_s is not None]
    since_s = min([KEPT_S, *successes])
    ages = [age for one in answers for age in one.errors_s if age < since_s]
    return len(ages) >= READINGS_MIN and max(ages) - min(ages) >= SPAN_S and min(ages) < release_s
