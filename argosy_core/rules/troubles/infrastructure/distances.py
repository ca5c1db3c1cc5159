"""The doctor's findings about distance: between machines of one site, and between services and their data."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence

from ...cluster.sites import SITE_LABEL, UNLABELLED, describe_site
from ...cluster.survey import DISTANT_S
from ..report import Check, Problem, some
from ..trouble import argosy

_PREVIEW = argosy("cluster", "rebalance", "--sites")
_APPLY = f"{_PREVIEW} --apply"


def of_round_trips(
    site: str,
    origin: str,
    round_trips_s: Mapping[str, float],
    among_distant_s: Mapping[str, Mapping[str, float]] | None = None,
) -> list[Problem]:
    """Ask for labels if machines are distant from ``origin``, which counts as being in the same site.

    ``among_distant_s`` has the round trips from each of those machines to the others.
    """
    distant = sorted(name for name, seconds in round_trips_s.items() if seconds > DISTANT_S)
    if not distant:
        return []
    first = distant[0]
    places = _places(distant, among_distant_s or {})
    commands = (argosy("machine", "metadata", name, f"{SITE_LABEL}={place}") for name, place in places.items())
    state = "have no site label" if site == UNLABELLED else f"are all in {describe_site(site)}"
    problem = Problem(
        check=Check.NETWORK,
        id=f"site-labels/{site}".rstrip("/"),
        machine=first,
        summary=f"machines that are far apart {state}",
        reason=f"{origin} is far from {some(distant)}: a round trip to {first} takes {_in_ms(round_trips_s[first])}; "
        "services may be placed far from their data, and the loss of either place is not judged",
        remedy="Give the machines of each place a common label, with a name of your choice; no unit moves",
        fix=" && ".join(commands),
    )
    return [problem]


def _places(machines: Sequence[str], round_trips_s: Mapping[str, Mapping[str, float]]) -> dict[str, str]:
    """Return the place of each machine, which is named after the first one there. An unmeasured way counts as far."""
    places: dict[str, str] = {}
    for name in machines:
        measured = round_trips_s.get(name, {})
        places[name] = next((place for place in places.values() if measured.get(place, math.inf) <= DISTANT_S), name)
    return places


def _in_ms(seconds: float) -> str:
    return f"{seconds * 1000:.0f} ms"


def far_from_data(application: str, unit: str, machine: str, home: str, round_trip_s: float) -> Problem:
    """Name the distance between a unit's machine and the ``home`` of its data, and offer to move the unit."""
    return Problem(
        check=Check.UNITS,
        id=f"far-from-data/{application}",
        app=application,
        summary=f"{unit} runs {_in_ms(round_trip_s)} away from the data of {application}",
        reason=f"it is on {machine}, and the data is on {home}, so each query travels between sites",
        remedy="Move services to their data, which restarts each unit that moves",
        fix=_APPLY,
        details=_PREVIEW,
    )


def far_from_storage(application: str, volume: str, machine: str, member: str) -> Problem:
    """Offer to move a block volume from a machine to a member of the storage."""
    return Problem(
        check=Check.UNITS,
        id=f"far-from-storage/{application}",
        app=application,
        summary=f"the volume {volume} is used far from the storage",
        reason=f"no member of the storage is near {machine}, so all reads and writes travel between sites",
        remedy="Move it, which restarts its services and copies no data",
        fix=argosy("volume", "move", volume, member),
    )


def unused_sites(unadopted: Sequence[str], bunched: Sequence[str]) -> list[Problem]:
    """Offer what no upgrade or label does by itself: near traffic for older services, and a spread of replicas."""
    reasons = []
    if unadopted:
        reasons.append(f"the traffic of {some(unadopted)} is balanced as it was before the present sites were known")
    if bunched:
        reasons.append(f"all replicas of {some(bunched)} are in one site")
    if not reasons:
        return []
    problem = Problem(
        check=Check.UNITS,
        id="unused-sites",
        summary="some services do not make use of the sites",
        reason="; ".join(reasons),
        remedy="Prefer near instances and spread the replicas, which restarts each unit that moves",
        fix=_APPLY,
        details=_PREVIEW,
    )
    return [problem]
