"""Counts the watches that the voters serve for agents, so that ``doctor`` can warn before they run out."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import replace

import msgspec

from actors.agent.messages import WATCHES_MAX, CountWatches, WatchCounts
from actors.agent.streams import AGENT_WATCHES_MAX, VOTER_RANGES_MAX, VOTER_WATCHES_MAX
from actors.operator.arguments import Arguments
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from argosy_core.rules.cluster.limits import Limit

from ...call import Call

#: Seconds that a voter has to answer.
_ANSWER_S = 2.0
#: The fewest voters that keep their quorum without one of them.
_REDUNDANT_VOTERS = 3
_REFUSED = "further watches are refused"
_ADD_VOTERS = "Add voters, or run fewer containers on agents"
_STATUS = ("cluster", "status")

_OF_ONE_AGENT = Limit(
    WATCHES_MAX, "watches of one agent", AGENT_WATCHES_MAX, _REFUSED, "Add machines", ("machine", "list")
)
_WATCHES = Limit(WATCHES_MAX, "watches of all agents at one voter", VOTER_WATCHES_MAX, _REFUSED, _ADD_VOTERS, _STATUS)
_RANGES = Limit(
    WATCHES_MAX, "different ranges that agents watch at one voter", VOTER_RANGES_MAX, _REFUSED, _ADD_VOTERS, _STATUS
)
#: The limits of a voter, each with the function that picks its count.
OF_VOTERS: list[tuple[Limit, Callable[[WatchCounts], int]]] = [
    (_OF_ONE_AGENT, lambda counts: counts.of_one_agent),
    (_WATCHES, lambda counts: counts.watches),
    (_RANGES, lambda counts: counts.ranges),
]


async def count_here(call: Call, _: Arguments) -> WatchCounts:
    """What this host serves for agents."""
    desk = call.actor.system.find("desk")
    counts: WatchCounts = await call.ask(desk, CountWatches()) if desk is not None else WatchCounts(0, 0, 0)
    return counts


async def usage(call: Call) -> list[tuple[Limit, int]]:
    """Return the fullest limit of each name, with its use.  Voters that do not answer are left out."""
    voters = [voter for voter in (await call.status()).voters if call.fleet.is_alive(voter)]
    answers = await call.on_all([(voter, trouble_verbs.WATCHES_HERE()) for voter in voters], _ANSWER_S)
    counts = [msgspec.convert(answer, WatchCounts) for answer in answers if not isinstance(answer, Exception)]
    found = [_highest(limit, list(map(pick, counts))) for limit, pick in OF_VOTERS]
    found.sort(key=lambda pair: pair[1] / pair[0].most)
    return list({limit.name: (limit, used) for limit, used in found}.values())


def _highest(limit: Limit, counts: list[int]) -> tuple[Limit, int]:
    """Return the use at the busiest voter, or else that after the others have taken over the agents of a failed one."""
    busiest = max(counts, default=0)
    if limit is not _OF_ONE_AGENT and len(counts) >= _REDUNDANT_VOTERS:
        after_failure = math.ceil(sum(counts) / (len(counts) - 1))
        if after_failure > busiest:
            return replace(limit, what=f"{limit.what} (if another voter fails)"), after_failure
    return limit, busiest
