"""Machines that wait for the reboot lock, and callers that stop waiting."""

from __future__ import annotations

from typing import Any

import pytest

from actors.lock_manager import Acquire
from kernel.sim import Faults, World

from ..stage import Stage


def _group(stage: Stage) -> dict[str, Any]:
    [group] = stage.fleet.do("lock.status")
    return dict(group)


def _waiters(stage: Stage) -> list[str]:
    return list(_group(stage)["queue"])


def _ask(stage: Stage, machine: str, seconds: float) -> Any:
    ref = stage.machine("m3").host.lock_manager
    return ref.ask(Acquire("default", machine, "update", seconds), block=False)


def test_a_machine_stays_in_the_queue_while_another_caller_waits_for_it() -> None:
    with World(3, Faults()) as world:
        stage = Stage(world, 3)
        stage.fleet.do("lock.acquire", machine="a")
        early, late = _ask(stage, "b", 2.0), _ask(stage, "b", 20.0)
        stage.wait(lambda: early.done)
        assert "not granted in time" in str(early.error)
        world.run(1)
        assert _waiters(stage) == ["b"]
        stage.fleet.do("lock.release", machine="a", force=True)
        stage.wait(lambda: late.done)
        assert late.get()["granted"]


@pytest.mark.parametrize("released", [False, True])
def test_a_caller_that_gives_up_while_it_is_cut_off_leaves_the_queue_later(released: bool) -> None:
    """Nor does the machine keep a lock that it was granted meanwhile."""
    with World(4, Faults()) as world:
        stage = Stage(world, 4)
        stage.fleet.do("lock.acquire", machine="a")
        asked = _ask(stage, "b", 3.0)
        stage.wait(lambda: _waiters(stage) == ["b"])
        world.cut = {pair for other in ("m1", "m2") for pair in (("m3", other), (other, "m3"))}
        if released:
            stage.fleet.do("lock.release", machine="a", force=True)
        stage.wait(lambda: asked.done)
        assert asked.error is not None
        world.cut = set()
        stage.wait(lambda: not _waiters(stage) and all(one["machine"] != "b" for one in _group(stage)["holders"]))


def test_a_caller_whose_machine_is_removed_from_the_queue_is_told_and_forgotten() -> None:
    with World(5, Faults()) as world:
        stage = Stage(world, 5)
        stage.fleet.do("lock.acquire", machine="a")
        asked = _ask(stage, "b", 20.0)
        stage.wait(lambda: _waiters(stage) == ["b"])
        stage.fleet.do("lock.release", machine="b")
        stage.wait(lambda: asked.done)
        assert "b was removed from the queue" in str(asked.error)
        assert stage.machine("m3").host.lock_manager.actor_inbox.actor._waiting == {}


def test_a_jump_of_the_clock_does_not_make_a_new_lock_overdue() -> None:
    with World(3, Faults()) as world:
        stage = Stage(world, 3)
        stage.fleet.do("lock.set-max", max=1)
        for machine in stage.fleet.machines:
            machine.offset += 86_400
        stage.fleet.do("lock.acquire", machine="a")
        world.run(1)
        [holder] = _group(stage)["holders"]
        assert holder["since_s"] < 10
        assert not holder["overdue"]
