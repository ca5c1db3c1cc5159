"""Judges which members of the store the voters reach. A member renews its lease only through the leader.

A successor of the leader must reach every member that anybody reaches, so it has no reason to pass the leadership on.
The voters also probe each other while all is well, because a broken link between two followers would show only when the
leader is lost.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from itertools import combinations

from .debounce import Debouncer, Pair

#: By voter, the members that do not answer it.
Unheard = Mapping[str, AbstractSet[str]]


def witnesses(leader: str, unheard: Unheard) -> dict[str, list[str]]:
    """Return the other voters that reach each member which the leader does not, leaving out those that nobody does."""
    found = {}
    for member in sorted(unheard.get(leader, ())):
        voters = [voter for voter in sorted(unheard) if voter != member and member not in unheard[voter]]
        if voters:
            found[member] = voters
    return found


def better_leaders(leader: str, unheard: Unheard) -> set[str]:
    """Return the voters that reach every member that any voter does, unless the leader is one of them."""
    if not witnesses(leader, unheard):
        return set()
    return {voter for voter in unheard if all(unheard[voter] <= theirs for theirs in unheard.values())}


def successors(leader: str, unheard: Unheard) -> set[str]:
    """Return the other voters that reach every member that the leader does, so that none would hand back to it."""
    return {voter for voter in unheard if voter != leader and unheard[voter] <= unheard.get(leader, set())}


class Links(Debouncer):
    """The leader's knowledge of the links between voters. Each pair is in the order of its ids."""

    def __init__(self, broken: Iterable[Pair] = ()) -> None:
        super().__init__(broken, to_confirm=2, to_clear=1)

    def note(self, voters: Collection[str], unheard: Unheard) -> None:
        """Note a probe. It proves something only about two voters that have both answered, and so are not just slow."""
        self.retain(lambda one, other: one in voters and other in voters)
        for one, other in combinations(sorted(unheard), 2):
            self.observe((one, other), other in unheard[one] or one in unheard[other])
