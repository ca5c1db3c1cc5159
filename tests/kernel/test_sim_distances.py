"""Distances between groups of machines in the simulator."""

import pytest

from kernel.sim import Faults, SimMachine, World


@pytest.mark.parametrize(("source", "target", "round_trip_s"), [("a1", "a2", 0), ("a1", "b", 0.04), ("b", "a2", 0.04)])
def test_only_frames_between_groups_are_delayed(source, target, round_trip_s):
    world = World(1, Faults(delay_s_max=0.0))
    for name in (source, target):
        SimMachine(world, name, lambda _: None).start()
    world.set_distance({"a1", "a2"}, {"b"}, round_trip_s=0.04)
    world.heal()
    arrivals = []
    world.machines[target].net.listen(lambda *_: arrivals.append(world.now))

    world.carry(world.machines[source], target, 0, b"frame")
    world.run(1.0)

    assert arrivals == [pytest.approx(round_trip_s / 2, abs=0.001)]
    assert world.machines[source].net.round_trip_s(target) == round_trip_s
