"""Decides which machine is promoted to a voter next, or demoted.

Three voters as soon as three machines may vote, then an odd number up to the configured size: a
fourth voter alone would only enlarge the quorum.  A voter that stays lost is replaced by a machine
without a vote.  One change at a time.  Pure.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

#: The default number of voters, and the accepted ones.
VOTERS, VOTERS_ACCEPTED = 5, (1, 3, 5, 7, 9)
#: Up to this number voters are added one by one, though their number is even for a while.
FIRST_VOTERS = 3
#: Seconds after which a silent voter is replaced.
REPLACE_S = 60.0


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the Raft cluster, as the leader sees it."""

    id: str
    votes: bool
    #: seconds since the leader last heard from it; 0 while it responds
    silent_s: float = 0.0
    #: of a learner: whether it may be promoted, and has caught up with the log
    is_ready: bool = False


class Change(NamedTuple):
    """``promote`` a member, ``demote`` one, or ``replace`` the voter ``instead_of`` by it."""

    verb: str
    member: str
    instead_of: str = ""


def next_change(members: Iterable[Member], leader: str, size: int) -> Change | None:
    """The next change; None if there is nothing to do, or nothing that can be done."""
    known = sorted(members, key=lambda member: member.id)
    voters = [member for member in known if member.votes]
    ready = [member for member in known if not member.votes and member.is_ready and not member.silent_s]
    lost = [member for member in voters if member.silent_s >= REPLACE_S]
    if len(voters) > size:
        others = [member for member in voters if member.id != leader]
        return Change("demote", max(others, key=lambda member: (member.silent_s, member.id)).id)
    if not ready:
        return None
    if lost:
        return Change("replace", ready[0].id, max(lost, key=lambda member: (member.silent_s, member.id)).id)
    count = len(voters)
    becomes_odd = count % 2 == 0 or len(ready) > 1
    target = count + 1 if count % 2 == 0 else count + 2
    if count < min(FIRST_VOTERS, size) or (becomes_odd and target <= size):
        return Change("promote", ready[0].id)
    return None
