"""What an idle agent costs itself and its voter."""

from __future__ import annotations

from typing import Any

import pytest

from actors.agent import follows
from actors.agent.messages import AgentFollow
from fleet.records import ALIVE
from kernel.sim import Faults, World
from transport.router import FromAgent

from ..fleet import Fleet


def _fleet(world: World) -> Fleet:
    fleet = Fleet(1, 1, world, agents=1)
    fleet.start()
    assert world.run_until(lambda: all(machine.host.machine.view.held for machine in fleet.machines), 30.0)
    return fleet


@pytest.mark.parametrize("most", [follows.TOGETHER_MAX, 2])
def test_waits_that_end_at_about_the_same_time_end_together(most: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """None ends late, and one that was superseded is answered only once."""
    monkeypatch.setattr(follows, "TOGETHER_MAX", most)
    with World(1, Faults()) as world:
        host = _fleet(world).machines[0].host
        desk, revision = host.system.find("desk"), host.raft.view.store.revision
        world.run(follows.TOGETHER_S - desk.actor_inbox.actor.now() % follows.TOGETHER_S + 0.01)

        def ask(watch: int, wait_ms: int) -> Any:
            return desk.ask(FromAgent("a1", AgentFollow(100 + watch, ALIVE, None, revision + 1, wait_ms)), block=False)

        superseded = ask(0, 1_000)
        answers = [ask(watch, 1_000 + 40 * watch) for watch in range(5)]
        world.run(0.9)
        assert superseded.get(timeout=0) == [] and not any(answer.done for answer in answers)
        world.run(0.1)
        assert [answer.get(timeout=0) for answer in answers] == [[]] * 5


def test_only_the_leader_wakes_up_for_the_locks() -> None:
    with World(1, Faults()) as world:
        leader, other = (machine.host.lock_manager.actor_inbox for machine in _fleet(world).machines)
        assert leader.timers and not other.timers
