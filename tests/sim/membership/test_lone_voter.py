"""A cluster of one machine wakes up rarely, and still does everything on time."""

from __future__ import annotations

from collections import Counter

import pytest

from actors.replica.messages import Propose
from actors.replica.state import TICK_S
from argosy_core.store import commands
from kernel.sim import Faults, World
from kernel.timer import Timer

from ..stage import Stage

SECONDS = 20


def wake_ups(world, monkeypatch):
    """Return how often the timers of each actor fire in a second."""
    counted = Counter()
    fire = Timer._fire

    def counting(timer):
        counted[timer._mailbox.path.split("/")[1]] += 1 / SECONDS
        return fire(timer)

    with monkeypatch.context() as patch:
        patch.setattr(Timer, "_fire", counting)
        world.run(SECONDS)
    return counted


def test_an_idle_server_wakes_up_rarely_however_many_units_it_has(monkeypatch):
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        stage.put(web_="")
        stage.do("unit.start", *(f"web@{number}" for number in range(20)))
        world.run(90)
        counted = wake_ups(world, monkeypatch)
        assert len(stage.running()) == 20
        assert counted["raft"] < 3
        assert counted["units"] < 1
        assert counted["lock-manager"] == 0
        assert counted["events"] < 1.1
        assert counted["reach"] < 1
        assert counted.total() < 12, counted


@pytest.mark.parametrize(("voters", "agents"), [(1, 1), (3, 0)])
def test_a_voter_keeps_its_tick_while_another_machine_depends_on_it(voters, agents, monkeypatch):
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=voters, agents=agents)
        world.run(10)
        for _ in range(20):
            world.run(0.1)
            assert {machine.host.raft.view.tick_s for machine in stage.fleet.machines[:voters]} == {TICK_S}


@pytest.mark.parametrize("ttl_ms", [1000, 1070, 1140, 1210])
def test_leases_and_keys_expire_within_one_ordinary_tick(ttl_ms):
    with World(1, Faults()) as world:
        raft = Stage(world, 1, size=1).fleet.machines[0].host.raft
        world.run(5)
        store = raft.view.store
        for command, exists in (
            (commands.lease_grant(77, ttl_ms), lambda: 77 in store.leases),
            (commands.v2_set("/brief", b"x", ttl_ms, False), lambda: bool(store.next_expiry_ms())),
        ):
            answer = raft.ask(Propose(command), block=False)
            assert world.run_until(lambda answer=answer: answer.done, 1.0)
            world.run(ttl_ms / 1000 - 0.1)
            assert exists()
            world.run(0.1 + TICK_S + 0.02)
            assert not exists()


def test_a_rest_that_a_write_cuts_short_extends_no_lease():
    with World(1, Faults()) as world:
        raft = Stage(world, 1, size=1).fleet.machines[0].host.raft
        world.run(5)
        raft.tell(Propose(commands.lease_grant(77, 20_000)))
        began = world.now
        for step in range(20):  # The writes fall on all parts of a rest.
            world.run(0.56 + step * 0.005)
            raft.tell(Propose(commands.v2_set("/key", b"x", 0, False)))
        assert world.run_until(lambda: 77 not in raft.view.store.leases, 30.0)
        assert world.now - began < 20.0 + 2 * TICK_S
