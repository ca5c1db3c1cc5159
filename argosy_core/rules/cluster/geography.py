"""Which sites are distant from each other, and since when.

Neither an upgrade nor a new label may disturb what is running. The records therefore keep their history, and a service
sees the sites as they were at the revision of the store that created it.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import NamedTuple

from ..network.records import NETWORK
from ..records import Record, name_in

#: Agents may read these keys. None exists until two sites are distant.
GEOGRAPHY = NETWORK + b"sites/"
#: :class:`Distances`.
DISTANCES = GEOGRAPHY + b"distances"
#: :class:`Whereabouts` by machine.
WHEREABOUTS = GEOGRAPHY + b"machines/"
#: ``cluster rebalance --sites`` writes this empty key. Older services then see the sites as of its revision.
ADOPTED = GEOGRAPHY + b"adopted"

#: With more sites, none is measured, and the ranking of machines ignores them.
SITES_MAX = 32
#: A revision that is later than all changes.
NOW = sys.maxsize

Pair = tuple[str, str]


def pair_of(site: str, other: str) -> Pair:
    """Return two sites in the order in which they are stored."""
    return min(site, other), max(site, other)


class Distance(Record, frozen=True):
    """Two sites have been distant from each other since a revision. The round trip is the one that showed it."""

    sites: Pair
    round_trip_s: float
    since: int


class Distances(Record, frozen=True):
    """All pairs of distant sites. Any other pair counts as near."""

    pairs: tuple[Distance, ...] = ()


class FormerSite(NamedTuple):
    """The site that a machine's labels named up to a revision."""

    site: str
    until: int


class Whereabouts(Record, frozen=True, omit_defaults=True):
    """The site of a machine, and its former ones, the oldest first."""

    site: str
    former: tuple[FormerSite, ...] = ()

    def at(self, revision: int) -> str:
        """Return the site at a revision. Before the machine joined, that is its first one."""
        return next((former.site for former in self.former if revision <= former.until), self.site)


class Geography:
    """The records below :data:`GEOGRAPHY`, decoded."""

    def __init__(self) -> None:
        self.distances: Mapping[Pair, Distance] = {}
        self.machines: dict[str, Whereabouts] = {}
        self.adopted_at = 0

    def update(self, key: bytes, value: bytes | None, revision: int = 0) -> None:
        """Apply a record that was written at a revision, or deleted (None)."""
        if key == DISTANCES:
            stored = Distances.load(value) if value is not None else Distances()
            self.distances = {distance.sites: distance for distance in stored.pairs}
        elif key == ADOPTED:
            self.adopted_at = revision
        elif key.startswith(WHEREABOUTS) and value is not None:
            self.machines[name_in(WHEREABOUTS, key)] = Whereabouts.load(value)
        elif key.startswith(WHEREABOUTS):
            self.machines.pop(name_in(WHEREABOUTS, key), None)

    def are_distant(self, site: str, other: str) -> bool:
        """Return whether two sites are distant from each other now."""
        return pair_of(site, other) in self.distances

    def separates(self, machine: str, other: str, created: int = NOW) -> bool:
        """Return whether two machines are in distant sites for something that was ``created`` at a revision."""
        if machine not in self.machines or other not in self.machines:
            return False
        revision = max(created, self.adopted_at)
        distance = self.distances.get(pair_of(self.machines[machine].at(revision), self.machines[other].at(revision)))
        return distance is not None and distance.since < revision
