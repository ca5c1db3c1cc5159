"""Tells from the counters of the ingresses whether a site has stopped answering.  Pure."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from .response_times import BOUNDS_MS, ResponseTimes

#: The seconds without any answer, and the least requests in that time, after which a site hangs.
HANG_S = 15.0
_REQUESTS_MIN = 3
#: The share of its earlier responses that must have been slow for silence to be usual on a route.
_SLOW_SHARE = 0.05


class Load(Struct, frozen=True):
    """What one ingress has sent to the instances of a route since its last reload, and how many have answered."""

    requests: int
    responses: int
    #: Its responses often take long, as those of long polls do.
    is_slow: bool = False


def is_slow(times: ResponseTimes | None) -> bool:
    """Return whether a route's responses have often exceeded the last bound of their histogram."""
    return times is not None and times.counts[len(BOUNDS_MS)] > _SLOW_SHARE * times.counts.total()


class Silence:
    """Follows the routes of one service. The counters are given by ingress and route."""

    def __init__(self) -> None:
        self._loads: Mapping[tuple[str, str], Load] = {}
        self._unanswered = 0
        self._since = 0.0

    def note(self, loads: Mapping[tuple[str, str], Load], now: float) -> None:
        """Take the counters. One that is missing or has been reset may hide an answer, so the silence begins anew."""
        pairs = [(load, self._loads[key]) for key, load in loads.items() if key in self._loads]
        is_complete = len(pairs) == len(loads) == len(self._loads)
        has_answered = any(load.responses != last.responses or load.requests < last.requests for load, last in pairs)
        self._loads = loads
        if has_answered or not is_complete:
            self._unanswered = 0
            return
        if not self._unanswered:
            self._since = now
        self._unanswered += sum(load.requests - last.requests for load, last in pairs if not load.is_slow)

    def is_hanging(self, now: float) -> bool:
        """Return whether several requests, and all others since, have gone unanswered for :data:`HANG_S`."""
        return self._unanswered >= _REQUESTS_MIN and now - self._since >= HANG_S
