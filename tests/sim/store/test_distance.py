"""The leader of distant voters fails."""

from __future__ import annotations

import pytest

from kernel.sim import Faults, World

from ...actors.replica.test_distance import far_apart
from ..stage import Stage

MACHINES = ("m1", "m2", "m3")


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("round_trip_ms", [50, 160, 300])
def test_exclusive_units_of_other_machines_outlast_the_election(round_trip_ms: int, seed: int) -> None:
    """The machines took their leases before the distance was known."""
    with World(seed, Faults()) as world:
        stage = Stage(world, seed)
        stage.put(**{name: f"[X-Fleet]\nMachineID={name}\n[X-Argosy]\nOnPartition=stop" for name in MACHINES})
        stage.do("unit.start", *MACHINES)
        far_apart(world, round_trip_ms / 2000)
        world.run(4.0 + 2 * world.random.random())
        leader = stage.fleet.do("cluster.status")["leader"]
        world.cut.update(pair for other in MACHINES for pair in ((leader, other), (other, leader)))
        world.run(16.0)
        assert [event for event in stage.log() if event.startswith("-")] == [f"-{leader}"]
