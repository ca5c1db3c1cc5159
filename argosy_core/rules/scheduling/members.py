"""Many small sets by key, such as the machines of each unit.  Nearly all have one member, and equal ones are shared."""

from __future__ import annotations

from collections.abc import Set as AbstractSet
from functools import lru_cache

#: By key; only :func:`keep` changes the sets.
Members = dict[str, AbstractSet[str]]
#: The size of the cache of sets with one member.
ALONE_MAX = 16_384


@lru_cache(ALONE_MAX)
def _alone(member: str) -> frozenset[str]:
    return frozenset((member,))


def keep(members: Members, key: str, member: str, belongs: bool) -> None:
    """Add or remove a member of one of the sets; empty sets are dropped."""
    known = members.get(key)
    if belongs:
        if known is None:
            members[key] = _alone(member)
        elif isinstance(known, set):
            known.add(member)
        elif member not in known:
            members[key] = {*known, member}
    elif known is not None and member in known:
        if len(known) == 1:
            del members[key]
        elif isinstance(known, set):
            known.remove(member)
