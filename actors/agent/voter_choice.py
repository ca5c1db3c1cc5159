"""Decides whether an agent of a large fleet can leave the leader, whose time every write and read depends on."""

from __future__ import annotations

from collections.abc import Iterable

from .messages import VoterStatus

#: The fewest followers that take over the leader's agents. A single one would serve the whole fleet, while every
#: commit waits for it.
_FOLLOWERS_MIN = 2
#: The most committed entries that such a follower may still have to apply.
_LAG_MAX = 100


def relieving_followers(leader: VoterStatus, others: Iterable[VoterStatus], watches: int) -> list[str]:
    """Return the voters to which an agent with so many watches may move, or none if it should stay with the leader."""
    fit = [
        other.id
        for other in others
        if other.leader == leader.id
        and other.is_current
        and other.applied_index >= leader.commit_index - _LAG_MAX
        and not (other.disk_full or other.quarantine)
        and other.watch_room >= watches
    ]
    return fit if len(fit) >= _FOLLOWERS_MIN else []
