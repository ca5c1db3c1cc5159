"""Finds the routes that have begun to answer only with server errors during a release.  Pure.

The counters of the ingresses show that nothing succeeds. On a quiet site, that may be one crawler at a page which has
never worked. So a route has *lapsed* only once the log of requests shows that a failing path has worked before.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import NamedTuple

lazy from ..haproxy.request_log import Request


class Lapse(NamedTuple):
    """How many seconds ago the instances of a route gave the first and the last of its errors."""

    route: str
    first_s: float
    last_s: float


@dataclass(slots=True)
class _Errors:
    first_at: float
    last_at: float
    is_lapse: bool = False


class Lapses:
    """Follows the errors that the routes of one site give in a row. A pause of ``pause_s`` ends a row."""

    def __init__(self, pause_s: float) -> None:
        self._pause_s = pause_s
        self._errors: dict[str, _Errors] = {}

    def note(self, served: Collection[str], failed: Iterable[str], now: float) -> None:
        """Take the routes that have served a visitor since the last call, and those that have failed one."""
        rows = {route: one for route, one in self._errors.items() if now - one.last_at < self._pause_s}
        for route in failed:
            rows.setdefault(route, _Errors(now, now)).last_at = now
        self._errors = {route: one for route, one in rows.items() if route not in served}

    def suspects(self) -> list[str]:
        """Return the routes that give only errors, and are not known to have lapsed."""
        return sorted(route for route, one in self._errors.items() if not one.is_lapse)

    def confirm(self, route: str) -> None:
        """Note that the log shows a suspect to have lapsed."""
        self._errors[route].is_lapse = True

    def found(self, now: float) -> tuple[Lapse, ...]:
        """Return the routes that have lapsed."""
        rows = sorted(self._errors.items())
        return tuple(Lapse(route, now - one.first_at, now - one.last_at) for route, one in rows if one.is_lapse)


def has_lapsed(successes: Iterable[Request], errors: Iterable[Request], began: float, complete_since: float) -> bool:
    """Return whether a path has failed since a release ``began``, which had worked until then and has not since.

    ``errors`` has all server errors from ``complete_since`` on, so an earlier success may not have been the last word.
    """
    worked_at: dict[str, float] = {}
    for request in successes:
        if request.time >= complete_since:
            worked_at[request.path] = max(request.time, worked_at.get(request.path, 0.0))
    failures = [one for one in errors if one.path in worked_at and one.time > worked_at[one.path]]
    broken_before = {one.path for one in failures if one.time < began}
    return any(one.path not in broken_before for one in failures)
