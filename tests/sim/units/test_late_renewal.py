"""What a machine could not write while its lease was in doubt is written once the same lease is renewed."""

from __future__ import annotations

from argosy_core.rules.records import STATES, key_of
from kernel.sim import Faults, World

from ..stage import Stage


def test_the_state_of_the_last_unit_is_deleted_after_a_late_renewal() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        stage.put(web="")
        stage.do("unit.start", "web")
        host, key = stage.machine("m1").host, key_of(STATES, "m1", "web.service")
        states = host.machine.actor_inbox.actor._states
        states._stopped = True  # holds writes back, as a lease in doubt does
        stage.do("unit.destroy", "web", no_block=True)
        stage.wait(lambda: host.system.find("units/web.service") is None)
        world.run(1)
        assert key in host.raft.view.store.live
        states._stopped = False
        states.lease_held()
        stage.wait(lambda: key not in host.raft.view.store.live, 5)
