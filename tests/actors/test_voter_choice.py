"""A thousand agents, each deciding alone, even out among the followers."""

from __future__ import annotations

from collections import Counter
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from actors.agent.voter_choice import emptier_follower, is_comparison_due

AGENTS = 1_000
#: An agent gets a status every 20 s, and its former voter counts it for up to 75 s.
LINGERING_ROUNDS = 4


def status(name: str, **fields: object) -> Any:
    sound = {"leader": "m0", "is_large": True, "is_current": True, "disk_full": False, "quarantine": ""}
    room = {"applied_index": 500, "commit_index": 500, "watch_room": 100, "agents": 0}
    return SimpleNamespace(id=name, **sound | room | fields)


@pytest.mark.parametrize("count", [2, 4])
def test_agents_even_out_slowly_and_then_stay(count: int) -> None:
    below = Random(1).randrange
    followers = [f"m{number + 1}" for number in range(count)]
    served = Counter(m1=AGENTS)
    departures: list[Counter[str]] = []
    for _ in range(45):
        counted = sum(departures[-LINGERING_ROUNDS:], served)
        statuses = {name: status(name, agents=counted[name]) for name in followers}
        departures.append(Counter())
        for own in list(served.elements()):
            others = (statuses[name] for name in followers if name != own)
            if is_comparison_due(statuses[own], below) and (
                target := emptier_follower(statuses[own], others, 1, below)
            ):
                served.update({own: -1, target: 1})
                departures[-1][own] += 1
    assert max(served.values()) <= 1.11 * AGENTS / count
    assert max(moves.total() for moves in departures) < AGENTS / 6
    assert not any(departures[30:])


@pytest.mark.parametrize(
    "flaw", [{"agents": None}, {"is_current": False}, {"applied_index": 1}, {"watch_room": 0}, {"leader": ""}]
)
def test_no_agent_moves_to_a_follower_that_is_unfit_or_has_an_earlier_version(flaw: dict[str, object]) -> None:
    own = status("m1", agents=AGENTS)
    assert emptier_follower(own, [status("m2")], 1, lambda end: end - 1) == "m2"
    assert not emptier_follower(own, [status("m2", **flaw)], 1, lambda end: end - 1)
