"""The work and the writes of a whole rollout, with the scheduler and the store, are linear in its instances."""

from __future__ import annotations

from argosy_core.rules.records import ROLLOUTS, RolloutPhase, RolloutRecord
from kernel.sim import Faults, World

from ...work import TOLERANCE, work
from ..phantoms import ON_PHANTOMS, Phantoms
from ..stage import Stage


def update(count: int, parallel: int, is_counted: bool = True) -> tuple[float, int]:
    """Update a template while a tenth of the machines is lost; returns the work for each, and the largest record."""
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        phantoms = Phantoms(stage, 10)
        stage.put(u_=ON_PHANTOMS)
        stage.do("unit.start", f"u@{{1..{count}}}")
        live, sizes = stage.fleet.machines[0].host.raft.view.store.live, []

        def is_done() -> bool:
            sizes.append(len(value := live[ROLLOUTS + b"u@.service"].value))
            return RolloutRecord.load(value).phase is RolloutPhase.DONE

        def roll() -> None:
            file = {"name": "u@.service", "content": f"[Service]\nExecStart=/bin/next\n{ON_PHANTOMS}"}
            stage.fleet.do("unit.update", files=[file], policy=f"parallel {parallel}, monitor 0s")
            world.run(0.3)
            phantoms.lose([1])
            stage.wait(is_done, 300)

        steps = work(roll) if is_counted else roll() or 0
        row = stage.fleet.do("unit.rollout", unit="u@")
        assert (row["targets"], row["changed"]) == (count, count) and not row["failed"]
        assert {(unit["hash"], unit["active"]) for unit in stage.fleet.do("unit.list")} == {(row["to"], "active")}
        return steps / count, max(sizes)


def test_a_whole_rollout_is_linear() -> None:
    (few, small), (many, large) = update(150, 10), update(900, 10)
    assert many < TOLERANCE * few and large < TOLERANCE * small


def test_a_step_may_take_several_transactions() -> None:
    assert update(300, 200, is_counted=False)[1] < 20_000
