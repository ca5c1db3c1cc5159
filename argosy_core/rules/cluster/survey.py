"""Turns measured round trips and the machines' labels into the records of ``geography.py``.

Load can only lengthen a round trip. One short sample therefore proves that two sites are near, whereas distance must be
confirmed. Between the two thresholds, a pair stays as it is.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from ..records import key_of
from .geography import DISTANCES, WHEREABOUTS, Distance, Distances, FormerSite, Geography, Pair, Whereabouts
from .sites import NEAR_S

#: Two sites become distant once this many round trips in a row have exceeded this many seconds, ...
CONFIRMATIONS = 3
DISTANT_S = 1.25 * NEAR_S
#: ... and no shorter one was seen for this many seconds.
PROOF_S = 600.0
#: The former sites that are kept for one machine.
_FORMER_MAX = 8


class Survey:
    """What one leader has measured since the labels last changed."""

    def __init__(self) -> None:
        self._near: set[Pair] = set()
        self._short_at: dict[Pair, float] = {}
        self._long: dict[Pair, list[float]] = {}

    def note(self, pair: Pair, round_trip_s: float, now: float) -> None:
        """Take a measurement."""
        self._near.discard(pair)
        if round_trip_s <= NEAR_S:
            self._near.add(pair)
        if round_trip_s <= DISTANT_S:
            self._short_at[pair] = now
            self._long.pop(pair, None)
        elif now - self._short_at.get(pair, -math.inf) >= PROOF_S:
            self._long[pair] = [*self._long.get(pair, ()), round_trip_s][-CONFIRMATIONS:]

    def changes(self, stored: Geography, sites: Mapping[str, str], revision: int) -> dict[bytes, bytes | None]:
        """Return the values to write, or None to delete. Machines have had their ``sites`` since a revision."""
        machines = {machine: _whereabouts(stored, machine, site, revision) for machine, site in sites.items()}
        named = {former.site for known in machines.values() for former in known.former}.union(sites.values())
        confirmed = {
            pair: Distance(pair, round(min(samples), 4), revision)
            for pair, samples in self._long.items()
            if len(samples) == CONFIRMATIONS
        }
        distances = {
            pair: distance
            for pair, distance in sorted({**confirmed, **stored.distances}.items())
            if pair not in self._near and named.issuperset(pair)
        }
        if not distances:
            machines = {}

        changes: dict[bytes, bytes | None] = {}
        for machine in sorted(stored.machines.keys() - machines.keys()):
            changes[key_of(WHEREABOUTS, machine)] = None
        for machine, whereabouts in machines.items():
            if whereabouts != stored.machines.get(machine):
                changes[key_of(WHEREABOUTS, machine)] = whereabouts.dump()
        if distances != stored.distances:
            changes[DISTANCES] = Distances(tuple(distances.values())).dump() if distances else None
        return changes


def _whereabouts(stored: Geography, machine: str, site: str, revision: int) -> Whereabouts:
    """Return a machine's record with its present site, and without the former ones that no service sees any more."""
    known = stored.machines.get(machine, Whereabouts(site))
    history = [former for former in known.former if former.until >= stored.adopted_at]
    if known.site != site:
        history = [*history[: _FORMER_MAX - 1], FormerSite(known.site, revision)]
    return Whereabouts(site, tuple(history))
