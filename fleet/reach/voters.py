"""Judges which members of the store the voters reach. A member renews its lease only through the leader."""

from __future__ import annotations

from collections.abc import Mapping
from collections.abc import Set as AbstractSet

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
