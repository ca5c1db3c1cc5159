"""Whole hosts whose voters are far apart, or busy."""

from __future__ import annotations

import pytest

from kernel.sim import Faults, World

from ..stage import Stage


@pytest.mark.parametrize("cause", ["distance", "load"])
def test_a_restarted_follower_gets_its_lease_and_runs_units(cause: str) -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, agents=1)
        stage.put(web="[X-Fleet]\nGlobal=yes")
        stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * 4)
        if cause == "distance":
            for step in range(1, 11):  # gradually, so that the timeouts adapt
                world.faults.distance_s = 0.3 * step / 10
                world.run(2)
        else:
            for machine in stage.fleet.machines[:3]:
                machine.keep_busy(0.7, 400)
            world.run(20)
        follower = next(machine for machine in stage.fleet.machines if machine is not stage.fleet.leader())
        for machine in (follower, stage.machine("a1")):
            machine.crash(power=False)
            world.run(1)
            machine.start()
            assert world.run_until(lambda machine=machine: getattr(machine.host.machine.view, "held", False), 60)
        stage.do("unit.start", "web")
        stage.wait(lambda: stage.where("web") == "a1m1m2m3", 120)
