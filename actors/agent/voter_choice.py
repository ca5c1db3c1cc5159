"""Decides whether an agent of a large fleet should leave the leader, or a follower that has too many agents.

An agent leaves the leader only once two followers are current and have room. A single follower would have to serve the
whole fleet while every commit waits for it. An agent leaves a crowded follower with a chance that equals the share of
the surplus, so the moves need no coordinator.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable

from .messages import VoterStatus

#: The fewest followers that take over the leader's agents. A single one would serve the whole fleet, while every
#: commit waits for it.
_FOLLOWERS_MIN = 2
#: The most committed entries that such a follower may still have to apply.
_LAG_MAX = 100
#: A follower may serve this share of agents more than the average, and one further agent, before any of them leaves.
_TOLERANCE = 0.1
#: An agent compares the followers after one in so many of its voter's statuses, which is about every two minutes.
#: A voter counts an agent for a minute after it has left, so more frequent moves would overshoot.
_STATUSES_PER_COMPARISON = 6


def relieving_followers(leader: VoterStatus, others: Iterable[VoterStatus], watches: int) -> list[str]:
    """Return the voters to which an agent with so many watches may move, or none if it should stay with the leader."""
    fit = [other.id for other in others if _can_take_over(other, leader, watches)]
    return fit if len(fit) >= _FOLLOWERS_MIN else []


def is_comparison_due(own: VoterStatus, below: Callable[[int], int]) -> bool:
    """Return whether an agent should ask the other followers for their load. ``below`` draws a random number."""
    is_follower = own.leader not in ("", own.id)
    return own.is_large and is_follower and (own.agents or 0) > 1 and below(_STATUSES_PER_COMPARISON) == 0


def emptier_follower(own: VoterStatus, others: Iterable[VoterStatus], watches: int, below: Callable[[int], int]) -> str:
    """Return the follower to which an agent with so many watches moves, or an empty string if it stays.

    Agents decide alone. The chances are such that, if all decided at once, each follower would end near the average.
    """
    loads = {
        other.id: other.agents for other in others if other.agents is not None and _can_take_over(other, own, watches)
    }
    served = own.agents or 0
    average = (served + sum(loads.values())) / (1 + len(loads))
    if served <= average * (1 + _TOLERANCE) + 1 or below(served) < average:
        return ""
    places = [follower for follower, load in loads.items() for _ in range(math.ceil(average - load))]
    return places[below(len(places))]


def _can_take_over(other: VoterStatus, own: VoterStatus, watches: int) -> bool:
    return (
        other.leader == own.leader
        and other.is_current
        and other.applied_index >= own.commit_index - _LAG_MAX
        and not (other.disk_full or other.quarantine)
        and other.watch_room >= watches
    )
