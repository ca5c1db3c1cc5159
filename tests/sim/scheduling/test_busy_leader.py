"""A leader with one long turn after another: machines still fail over, and a voter with more time takes over."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.local.lease import LEASE_S
from actors.replica.messages import KeepAlive, Propose
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..disk import HeldWrites
from ..fleet import FleetMachine
from ..stage import Stage

TURN_S = 0.7
#: Virtual seconds within which a busy leader hands over, if it does.
HANDOVER_S = 13


def _stage(world: World, voters: int = 3) -> Stage:
    """Each machine runs one exclusive unit; the simulator fails if one runs twice."""
    stage = Stage(world, world.seed, voters, agents=2)
    stage.wait(lambda: len(stage.fleet.do("machine.list")) == voters + 2)
    units = [f"db@{number}" for number in range(voters + 2)]
    stage.put(db_="Restart=always\n[X-Argosy]\nOnPartition=stop\n")
    stage.do("unit.start", *units)
    assert len(set(stage.homes().values())) == len(units)
    return stage


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(3, Faults()) as world:
        yield _stage(world)


def _followers(stage: Stage) -> list[FleetMachine]:
    return [stage.machine(name) for name in stage.fleet.members if name != stage.fleet.leader().name]


def _leases(stage: Stage) -> dict[str, int]:
    views = {machine.name: machine.host.machine.view for machine in stage.fleet.machines if machine.alive}
    return {name: lease.id for name, lease in views.items() if lease.held}


def _lose(stage: Stage, victim: FleetMachine, lease_s: float, again_s: float) -> None:
    """Cut the power: the lease ends and the unit runs again within these times, and nothing else changes."""
    units, starts, store = stage.running(), stage.fleet.books.starts, stage.fleet.leader().host.raft.view.store
    victim.crash()
    leases = _leases(stage)
    stage.wait(lambda: key_of(ALIVE, victim.name) not in store.live, lease_s)
    stage.wait(lambda: stage.running() == units, again_s)
    assert (_leases(stage), stage.fleet.books.starts) == (leases, starts + 1)


def _lose_under_busy_leader(seed: int, voters: int, victim: str, turn_s: float) -> None:
    with World(seed, Faults()) as world:
        stage = _stage(world, voters)
        stage.fleet.leader().keep_busy(turn_s, 600)
        world.run(world.random.uniform(0, 5))
        machine = stage.machine("a1") if victim == "agent" else _followers(stage)[0]
        _lose(stage, machine, LEASE_S + 0.5 + 5 * turn_s, 20 * turn_s)


LOSSES = [(3, "agent"), (3, "voter"), (1, "agent")]


@pytest.mark.parametrize(("voters", "victim"), LOSSES)
def test_a_machine_without_power_fails_over(voters: int, victim: str) -> None:
    _lose_under_busy_leader(3, voters, victim, TURN_S)


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("turn_s", [0.3, 1.2, 2.0])
@pytest.mark.parametrize(("voters", "victim"), LOSSES)
def test_it_fails_over_with_shorter_and_longer_turns(seed: int, voters: int, victim: str, turn_s: float) -> None:
    _lose_under_busy_leader(seed, voters, victim, turn_s)


def test_pauses_without_the_stand_in_only_delay_failover() -> None:
    with World(3, Faults()) as world:
        stage = _stage(world, voters=1)
        for turn in range(100):
            world.call_later(turn * (TURN_S + 0.03), lambda: stage.machine("m1").pause(TURN_S))
        _lose(stage, stage.machine("a1"), 2 * LEASE_S + 8 * TURN_S, 20 * TURN_S)


def test_a_leader_that_freezes_in_a_long_turn_ends_no_lease() -> None:
    with World(3, Faults()) as world:
        stage = _stage(world, voters=1)
        leases, leader = _leases(stage), stage.machine("m1")
        leader.pause(4 * LEASE_S)
        leader.watch(2 * LEASE_S)
        world.run(5 * LEASE_S)
        assert _leases(stage) == leases


def test_only_the_lease_of_a_silent_client_ends() -> None:
    with World(3, Faults()) as world:
        leader = _stage(world, voters=1).machine("m1")
        for lease in (7, 8):
            leader.host.raft.ask(Propose(commands.lease_grant(lease, 2000)))
        leader.keep_busy(3.0, 60)
        for _ in range(30):
            leader.host.raft.ask(KeepAlive([7]), block=False)
            world.run(1)
        assert leader.host.raft.view.store.leases.keys() & {7, 8} == {7}


def test_a_leader_that_stays_busy_hands_over(stage: Stage) -> None:
    busy, before = stage.fleet.leader(), (_leases(stage), stage.fleet.books.starts)
    busy.keep_busy(TURN_S, 60)
    stage.wait(lambda: stage.fleet.leader() not in (busy, None), HANDOVER_S)
    stage.world.run(LEASE_S + 1)
    assert (_leases(stage), stage.fleet.books.starts) == before


def test_it_first_ends_the_lease_that_its_successor_would_renew(stage: Stage) -> None:
    stage.fleet.leader().keep_busy(TURN_S, 60)
    stage.world.run(7.5)
    _lose(stage, stage.machine("a1"), LEASE_S + 0.5 + 4 * TURN_S, 5)


@pytest.mark.parametrize("fault", ["off", "busy"])
def test_it_stays_if_the_election_would_need_a_slow_vote(stage: Stage, fault: str) -> None:
    leader, follower = stage.fleet.leader(), _followers(stage)[0]
    term = leader.host.raft.view.raft.term
    leader.keep_busy(TURN_S, 60)
    follower.crash() if fault == "off" else follower.keep_busy(TURN_S, 60)
    stage.world.run(HANDOVER_S + 2)
    assert (stage.fleet.leader(), leader.host.raft.view.raft.term) == (leader, term)


def test_work_that_follows_the_leader_does_not_pass_leadership_around_for_ever(stage: Stage) -> None:
    raft = stage.machine("m1").host.raft.view.raft
    term, before = raft.term, (_leases(stage), stage.fleet.books.starts)
    for _ in range(120):
        if leader := stage.fleet.leader():
            leader.stall(TURN_S)
        stage.world.run(TURN_S + 0.01)
    assert 1 <= raft.term - term <= len(stage.fleet.members)
    assert (_leases(stage), stage.fleet.books.starts) == before


def test_it_stays_while_the_disk_of_a_follower_could_not_store_a_vote(stage: Stage) -> None:
    leader, disk = stage.fleet.leader(), HeldWrites(_followers(stage)[0], "")
    before = leader.host.raft.view.raft.term, _leases(stage)
    leader.host.raft.ask(Propose(commands.lease_grant(7, 2000)))
    leader.keep_busy(2 * TURN_S, 200)
    stage.world.run(2 * HANDOVER_S)
    assert (leader.host.raft.view.raft.term, _leases(stage)) == before
    disk.release()
    stage.world.run(HANDOVER_S)
    assert stage.fleet.leader() is leader, "a disk that has only just caught up may still be slow"
    stage.wait(lambda: stage.fleet.leader() not in (leader, None), 60)


def test_it_hands_over_during_a_stream_of_writes(stage: Stage) -> None:
    busy = stage.fleet.leader()
    busy.keep_busy(TURN_S, 60)
    for lease in range(1, 10 * HANDOVER_S):
        busy.host.raft.ask(Propose(commands.lease_grant(lease, 60_000)), block=False)
        stage.world.run(0.1)
    assert stage.fleet.leader() not in (busy, None)
