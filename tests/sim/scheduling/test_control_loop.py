"""The control loop that the leader's actors share."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.leader.leader_actor import REPEAT_S, LeaderActor, Round
from actors.replica.messages import Propose
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..stage import Stage
from .test_standby import hand_over

WANTED, COPY, OBSTACLE = b"/wanted", b"/copy", b"/obstacle"
THINK_S = 2.0


class Copier(LeaderActor):
    """Copies a key slowly, unless there is an obstacle that it does not mirror."""

    PREFIXES = (WANTED, COPY)

    def __init__(self, raft_ref: Any, log: list[str]) -> None:
        super().__init__(None, raft_ref)
        self._log = log

    async def reconcile(self) -> Round:
        wanted, copy = (self.items(key).get(key) for key in self.PREFIXES)
        if wanted is None or (copy is not None and copy.value == wanted.value):
            return Round()
        self._log.append("begins")
        await self.sleep(THINK_S)
        self._log.append("ends")
        return Round([([commands.absent(OBSTACLE)], [commands.put(COPY, wanted.value)])])


@pytest.fixture
def log() -> list[str]:
    return []


@pytest.fixture
def stage(log: list[str]) -> Iterator[Stage]:
    with World(1, Faults()) as world:
        made = Stage(world, 1)
        for machine in made.fleet.machines:
            machine.host.system.spawn(Copier, machine.host.raft, log, name="copier")
        hand_over(made)
        world.run(1)
        yield made


def change(stage: Stage, command: Any) -> None:
    stage.fleet.machines[0].host.raft.ask(Propose(command), block=False)
    stage.world.run(0.1)


def copied(stage: Stage) -> bytes | None:
    item = stage.fleet.machines[0].host.raft.view.store.live.get(COPY)
    return item.value if item is not None else None


def test_changes_during_a_round_cause_one_more_round_after_it(stage: Stage, log: list[str]) -> None:
    for value in (b"1", b"2", b"3"):
        change(stage, commands.put(WANTED, value))
    stage.wait(lambda: copied(stage) == b"3")
    assert log == ["begins", "ends"] * 2


def test_a_refused_transaction_is_repeated_after_a_pause(stage: Stage, log: list[str]) -> None:
    change(stage, commands.put(OBSTACLE, b""))
    change(stage, commands.put(WANTED, b"1"))
    stage.world.run(THINK_S + REPEAT_S / 2)
    assert log == ["begins", "ends"] and copied(stage) is None
    change(stage, commands.delete(OBSTACLE))
    stage.wait(lambda: copied(stage) == b"1")


def test_a_decision_of_an_earlier_term_is_not_written(stage: Stage, log: list[str]) -> None:
    change(stage, commands.put(WANTED, b"old"))
    change(stage, commands.delete(WANTED))
    for _ in stage.fleet.machines:  # until the first leader leads again
        hand_over(stage)
    assert log == ["begins"]
    stage.world.run(2 * THINK_S)
    assert log == ["begins", "ends"] and copied(stage) is None
