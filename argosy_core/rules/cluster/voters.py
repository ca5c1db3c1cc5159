"""Decides which machine is promoted to a voter next, or demoted.

Three voters as soon as three machines may vote, then an odd number up to the configured size: a second or a
fourth voter alone would only enlarge the quorum.  A voter that stays lost, or unable to write, is replaced
by a machine without a vote.  Votes are spread so that the quorum survives the loss of a site, if it can.
One change at a time.  Pure.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from .failure_domains import Location
from .quorum import Link, Votes
from .vote_spread import VoteSpread

#: The default number of voters, and the accepted ones.
VOTERS = 5
VOTERS_ACCEPTED = (1, 3, 5, 7, 9)
#: The fewest voters that survive the loss of one.
FIRST_VOTERS = 3
#: Seconds after which a silent voter is replaced.
REPLACE_S = 60.0
#: Seconds for which members must have answered before a swap that only improves the spread, and between two swaps.
STEADY_S = 10.0


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the Raft cluster, as the leader sees it."""

    id: str
    votes: bool
    #: seconds for which it has not answered the leader, or could not write; 0 while it works
    silent_s: float = 0.0
    #: of a learner: whether it may be promoted, and has caught up with the log
    is_ready: bool = False
    location: Location = field(default_factory=Location)
    #: It has answered for ``STEADY_S``, stores entries, and is not about to reboot or retire.
    is_steady: bool = True


class Change(NamedTuple):
    """``promote`` a member, ``demote`` one, or ``replace`` the voter ``instead_of`` by it."""

    verb: str
    member: str
    instead_of: str = ""


def next_change(
    members: Iterable[Member], leader: str, size: int, broken_links: frozenset[Link] = frozenset()
) -> Change | None:
    """The next change; None if there is nothing to do, or nothing that can be done."""
    known = sorted(members, key=lambda member: member.id)
    voters = [member for member in known if member.votes]
    ready = [member for member in known if not member.votes and member.is_ready and not member.silent_s]
    lost = [member for member in voters if member.silent_s >= REPLACE_S]
    count = len(voters)
    if count > size:
        return Change("demote", _most_dispensable(voters, leader, _attainable(voters, size), broken_links).id)
    if not ready or count == len(ready) == 1:
        return None
    if lost:
        staying = [member for member in voters if member not in lost]
        successor = _best_addition(staying, ready, _attainable(known, count))
        return Change("replace", successor.id, max(lost, key=lambda member: (member.silent_s, member.id)).id)
    target = count + 1 if count % 2 == 0 else count + 2
    grown = _attainable(voters + ready, target)
    # Absent members count, or votes that were added during a site's outage could outnumber it for good.
    may_grow = count % 2 == 0 or (len(ready) > 1 and grown.covers(_attainable(known, count)))
    if count < min(FIRST_VOTERS, size) or (may_grow and target <= size):
        return Change("promote", _best_addition(voters, ready, grown).id)
    if any(member.silent_s or not member.is_steady for member in voters):
        return None
    return _best_swap(voters, [member for member in ready if member.is_steady], leader)


def settled(votes: Votes, leader: str, size: int) -> Votes:
    """Return the votes once all changes have been made that need no lost voter to be replaced."""
    while not votes.is_external:
        members = [
            Member(member, member in votes.voters, 0.0 if member in votes.working else STEADY_S, True, location)
            for member, location in votes.members.items()
        ]
        change = next_change(members, leader, size, votes.broken_links)
        if change is None:
            break
        voters = votes.voters - {change.member} if change.verb == "demote" else votes.voters | {change.member}
        votes = votes._replace(voters=voters - {change.instead_of})
    return votes


def _attainable(members: list[Member], size: int) -> VoteSpread:
    return VoteSpread.attainable([member.location for member in members], size)


def _excess(voters: list[Member], spread: VoteSpread, without: str = "") -> tuple[int, int]:
    return spread.excess([voter.location for voter in voters if voter.id != without])


def _best_addition(voters: list[Member], ready: list[Member], spread: VoteSpread) -> Member:
    return min(ready, key=lambda member: _excess([*voters, member], spread))


def _most_dispensable(voters: list[Member], leader: str, spread: VoteSpread, broken_links: frozenset[Link]) -> Member:
    working = frozenset(member.id for member in voters if not member.silent_s)
    votes = Votes({}, frozenset(member.id for member in voters), working, broken_links=broken_links)

    def cost(member: Member) -> tuple[float, tuple[int, int], int]:
        return -member.silent_s, _excess(voters, spread, without=member.id), -votes.removing(member.id).margin

    return min((member for member in reversed(voters) if member.id != leader), key=cost)


def _best_swap(voters: list[Member], ready: list[Member], leader: str) -> Change | None:
    """Return a swap that improves the spread. Each one lowers the excess, so the votes come to rest."""
    spread = _attainable(voters + ready, len(voters))
    excess = _excess(voters, spread)
    if not any(excess):
        return None
    outcomes = [
        (_excess([*voters, standby], spread, without=voter.id), Change("replace", standby.id, voter.id))
        for standby in ready
        for voter in voters
        if voter.id != leader
    ]
    remaining, swap = min(outcomes)
    return swap if remaining < excess else None
