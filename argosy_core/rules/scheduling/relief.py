"""Judges a *relief*: the instance of a service that starts on its next machine while the old one still serves.  Pure.

A file's ``start-first`` does not extend to a writable volume here, because two machines would have two copies of it.
"""

from __future__ import annotations

from collections.abc import Mapping

from ..deploy.arrivals import BROKEN_S, Arrival, Condition
from ..records import PlaceRecord


def machine_of_relief(places: Mapping[str, PlaceRecord]) -> str:
    """Return the machine on which a unit is about to relieve its instance on another, or an empty string."""
    reliefs = (machine for machine, place in places.items() if place.relief and place.relief.source in places)
    return next(reliefs, "")


def has_failed(arrival: Arrival, age_s: float) -> bool:
    """Return whether a relief that began ``age_s`` ago is not expected to get ready by itself."""
    if arrival.condition is Condition.HEALTHY or arrival.is_ready:
        return False
    is_broken = arrival.condition is Condition.BROKEN or arrival.restarts > 0
    return age_s >= (BROKEN_S if is_broken else arrival.limit_s)
