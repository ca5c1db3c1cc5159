"""Measures how far a set of voters is from keeping its quorum through the loss of any one site or provider.

Distant voters slow every write down, so votes are spread only where that saves the quorum.
With two sites it never does.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import NamedTuple

from .failure_domains import Location


class VoteSpread(NamedTuple):
    """The losses that ``size`` voters can survive if they are chosen well."""

    size: int
    over_sites: bool
    over_providers: bool

    @classmethod
    def attainable(cls, machines: Collection[Location], size: int) -> VoteSpread:
        """Return the best spread of so many votes over these machines."""
        surplus = len(machines) - size
        of_sites, of_providers = cls(size, over_sites=True, over_providers=True).excess(machines)
        providers = {machine.provider for machine in machines if machine.provider}
        over_sites = of_sites <= surplus
        return cls(size, over_sites, over_providers=over_sites and len(providers) > 1 and of_providers <= surplus)

    def excess(self, voters: Collection[Location]) -> tuple[int, int]:
        """Return how many votes must leave their sites, and how many their providers, to reach this spread."""
        by_site = Counter(voter.site for voter in voters if self.over_sites)
        by_provider = Counter(voter.provider for voter in voters if self.over_providers and voter.provider)
        return self._beyond_minority(by_site), self._beyond_minority(by_provider)

    def covers(self, other: VoteSpread) -> bool:
        """Return whether this spread survives each kind of loss that the other one does."""
        return self.over_sites >= other.over_sites and self.over_providers >= other.over_providers

    def _beyond_minority(self, votes: Counter[str]) -> int:
        minority = (self.size - 1) // 2
        return sum(max(count - minority, 0) for count in votes.values())
