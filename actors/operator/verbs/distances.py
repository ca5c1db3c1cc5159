"""Verbs with which hosts measure the distances between sites, and let services follow their data."""

from __future__ import annotations

from msgspec import Struct

from ..arguments import Arguments
from ..verb import Verb

#: Seconds to wait for the round trips that a host measures.
MEASURE_S = 3.0


class RoundTripArguments(Arguments, frozen=True):
    """``addresses``: the transport addresses of machines, by their ids."""

    addresses: dict[str, str]


class FollowArguments(Arguments, frozen=True):
    """``prepared``: by unit, the machine that has fetched its images. ``skipped``: units that stay for now."""

    prepared: dict[str, str] = {}
    skipped: tuple[str, ...] = ()


class NeededImage(Struct, frozen=True):
    """An image, with the name and the file of the unit that uses it."""

    image: str
    unit: str
    content: str


class Follower(Struct, frozen=True):
    """A unit that should move to its data, once the target has the images."""

    unit: str
    source: str
    target: str
    images: list[NeededImage]


ROUND_TRIPS_HERE = Verb("host.round-trips", RoundTripArguments).answering(dict[str, float])
FOLLOW_HERE = Verb("host.follow-data", FollowArguments).answering(list[Follower])
