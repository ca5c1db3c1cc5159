"""What an idle agent costs itself and its voter."""

from __future__ import annotations

from kernel.sim import Faults, World

from ..fleet import Fleet


def _fleet(world: World) -> Fleet:
    fleet = Fleet(1, 1, world, agents=1)
    fleet.start()
    assert world.run_until(lambda: all(machine.host.machine.view.held for machine in fleet.machines), 30.0)
    return fleet


def test_only_the_leader_wakes_up_for_the_locks() -> None:
    with World(1, Faults()) as world:
        leader, other = (machine.host.lock_manager.actor_inbox for machine in _fleet(world).machines)
        assert leader.timers and not other.timers
