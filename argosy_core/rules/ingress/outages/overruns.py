"""Notices the stops that have gone ahead although requests were still in flight.  Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class Awaited(NamedTuple):
    """A stop that waits for this ingress to confirm that some routes have no requests in flight."""

    routes: tuple[str, ...]
    finish_s: float


class Overruns:
    """Follows the stops by the keys of their endpoints or pauses."""

    def __init__(self) -> None:
        self._unconfirmed: dict[bytes, tuple[float, Awaited]] = {}  # each with the time when it was first seen

    def observe(self, stops: Mapping[bytes, Awaited | None], now: float) -> list[str]:
        """Take the stops that wait, with None for the confirmed ones.  Return the routes that were not waited for.

        A wait that ends in the first half of its time was called off, or its unit has crashed.
        """
        before = self._unconfirmed
        self._unconfirmed = {
            key: (before[key][0] if key in before else now, stop) for key, stop in stops.items() if stop is not None
        }
        ended = (entry for key, entry in before.items() if key not in stops)
        return [route for since, stop in ended if now - since >= stop.finish_s / 2 for route in stop.routes]
