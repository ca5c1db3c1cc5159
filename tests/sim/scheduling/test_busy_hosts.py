"""Hosts whose event loop is held: the stand-in keeps leases and terms, and promises nothing that is not kept."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from actors.local.lease import KILL_SHARE, LEASE_S, RESTART_S, MachineLease
from actors.replica.messages import Status
from argosy.host.stand_in import frames
from argosy.host.stand_in.stand_in import HUNG_S, StandIn
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.store.raft import Kind, Message
from kernel.sim import Faults, World
from transport.router import agent_sender

from ..fleet import FleetMachine, faults_of
from ..stage import Stage

EXCLUSIVE = "Restart=always\n[X-Fleet]\nConflicts=db@*.service\n[X-Argosy]\nOnPartition=stop\n"


def _stage(world: World, voters: int = 3, agents: int = 1) -> Stage:
    """Each machine runs one exclusive unit."""
    stage = Stage(world, world.seed, voters, agents=agents)
    units = [f"db@{number}" for number in range(voters + agents)]
    stage.put(db_=EXCLUSIVE)
    stage.do("unit.start", *units, no_block=True)
    stage.until(*units)
    return stage


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(3, Faults()) as world:
        yield _stage(world)


def _voters(stage: Stage) -> list[Any]:
    """The leader first."""
    voters = [machine for machine in stage.fleet.machines if machine.name in stage.fleet.members and machine.alive]
    return sorted(voters, key=lambda machine: (machine.host.raft.view.leads, machine.host.raft.view.raft.term))[::-1]


def _kept(stage: Stage) -> object:
    """What a long turn must not change."""
    terms = {machine.host.raft.view.raft.term for machine in _voters(stage)}
    leases = [(machine.host.machine.view.id, machine.host.machine.view.held) for machine in stage.fleet.machines]
    return terms, leases, stage.homes(), stage.fleet.books.starts


def _has_lease(stage: Stage, machine: Any) -> bool:
    return key_of(ALIVE, machine.name) in _voters(stage)[0].host.raft.view.store.live


def test_no_lease_and_no_term_is_lost(stage: Stage) -> None:
    """Whichever hosts are busy: the leader, both followers, the agent, or all, as when they apply one large entry."""
    before, (leader, *followers), agent = _kept(stage), _voters(stage), stage.machine("a1")
    for busy in ([leader], followers, [agent], stage.fleet.machines):
        for machine in busy:
            machine.stall(LEASE_S + 1)
        stage.world.run(LEASE_S + 2)
        assert _kept(stage) == before, [machine.name for machine in busy]


def _restart_home(stage: Stage, monkeypatch: pytest.MonkeyPatch, fault: Callable[[FleetMachine], object]) -> str:
    """Restart the host of a new exclusive unit.  The fault begins before it learns that its new lease is registered."""
    stage.put(web="Restart=always\n[X-Argosy]\nOnPartition=stop\n")
    stage.do("unit.start", "web")
    home = stage.machine(stage.where("web"))
    register = MachineLease._register

    async def register_before_fault(lease: MachineLease, number: int) -> int:
        monkeypatch.undo()
        revision = await register(lease, number)
        stage.world.call_later(0, lambda: fault(home))
        await lease._turns.sleep(0.01)
        return revision

    assert stage.fleet.stop_host(home)
    monkeypatch.setattr(MachineLease, "_register", register_before_fault)
    home.start()
    return home.name


def test_a_host_that_is_busy_after_a_planned_restart_keeps_its_units(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It adopts its units just while it exchanges the long lease of the restart for a short one."""
    home = _restart_home(stage, monkeypatch, lambda machine: machine.stall(2 * LEASE_S))
    starts = stage.fleet.books.starts
    store = stage.machine(min(set(stage.fleet.members) - {home})).host.raft.view.store
    assert not stage.world.run_until(lambda: key_of(ALIVE, home) not in store.live, 4 * LEASE_S)
    assert (stage.where("web"), stage.fleet.books.starts) == (home, starts)


def test_a_host_that_freezes_after_a_planned_restart_is_replaced(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its shims still have the deadline of the restart.  The simulator fails if the unit runs twice."""
    home = _restart_home(stage, monkeypatch, lambda machine: machine.pause(3 * RESTART_S))
    stage.wait(lambda: stage.where("web") not in ("", home), 2 * RESTART_S)


def test_a_single_voter_keeps_the_leases_of_its_agents() -> None:
    with World(3, Faults()) as world:
        stage = _stage(world, voters=1)
        before = _kept(stage)
        stage.machine("m1").stall(HUNG_S - 1)
        world.run(HUNG_S + LEASE_S)
        assert _kept(stage) == before


def test_a_long_queue_of_messages_costs_no_lease(stage: Stage) -> None:
    """The timers of the leader's Raft peer run, but all messages wait."""
    before, leader = _kept(stage), _voters(stage)[0]
    leader.watch(LEASE_S + 2)
    leader.host.raft.actor_inbox.suspended = True
    stage.world.run(LEASE_S + 1)
    leader.host.raft.actor_inbox.suspended = False
    leader.host.raft.ask(Status(), block=False)
    stage.world.run(1)
    assert _kept(stage) == before


def test_a_leader_that_hangs_loses_term_and_lease(stage: Stage) -> None:
    """The other machines keep theirs."""
    leader, began, homes = _voters(stage)[0], stage.world.now, stage.homes()
    leader.stall(60)
    stage.wait(lambda: not _has_lease(stage, leader))
    assert HUNG_S + LEASE_S < stage.world.now - began < HUNG_S + LEASE_S + 2
    assert stage.homes() == {unit: home for unit, home in homes.items() if home != leader.name}
    assert stage.fleet.books.starts == len(homes)


def test_a_host_that_applies_one_large_entry_does_not_hang(stage: Stage) -> None:
    before, follower = _kept(stage), _voters(stage)[1]
    follower.stall(HUNG_S + LEASE_S + 1)
    stage.world.run(HUNG_S / 2)
    follower.host.raft.view.store.history[b"deleted"] = []  # as while keys are deleted
    stage.world.run(HUNG_S / 2)
    del follower.host.raft.view.store.history[b"deleted"]
    stage.world.run(LEASE_S + 2)
    assert _kept(stage) == before


def test_a_busy_leader_that_hears_nobody_is_replaced_and_stops_its_unit(stage: Stage) -> None:
    leader = _voters(stage)[0]
    leader.stall(HUNG_S)
    stage.world.run(1)
    stage.world.cut = {(machine.name, leader.name) for machine in stage.fleet.machines}
    stage.world.run(LEASE_S * KILL_SHARE + 0.1)
    assert leader.name not in stage.homes().values()
    assert _voters(stage)[0] is not leader


def test_a_busy_machine_that_loses_power_is_noticed_as_fast(stage: Stage) -> None:
    follower = _voters(stage)[1]
    follower.stall(HUNG_S)
    stage.world.run(2)
    follower.crash()
    stage.wait(lambda: not _has_lease(stage, follower), LEASE_S + 0.1)


def test_the_stand_in_serves_only_what_the_actors_would(stage: Stage) -> None:
    """No strangers, no agent for another's lease, no lease of a client, and no heartbeat of another term."""
    (leader, follower, _), agent = _voters(stage), stage.machine("a1")
    sent: list[tuple[str, Any]] = []
    stand_in = StandIn(leader.host, lambda to, frame: sent.append((to, frames.read(frame))), leader.monotonic)
    own, term = agent.host.machine.view.id, leader.host.raft.view.raft.term
    leader.pause(1)
    stage.world.run(0.3)
    for number, (sender, path, lease) in enumerate(
        [
            (agent_sender("a1"), "desk", own),
            (agent_sender("a1"), "raft", own),
            (agent_sender("a1"), "desk", follower.host.machine.view.id),
            (agent_sender("a2"), "desk", own),
            ("stranger", "raft", own),
            (follower.name, "raft", 7),
        ]
    ):
        stand_in.see(sender, frames.of_request(frames.Request(path, number, [lease]), 1))
    stand_in.see(follower.name, b"\xff")
    assert stand_in.tick()
    context = sent[-1][1].context
    for sender, name, in_term in [("a1", "a1", term), ("a1", follower.name, term), (follower.name,) * 2 + (term + 1,)]:
        stand_in.see(
            sender, frames.of_message(Message(Kind.HEARTBEAT_REPLY, name, leader.name, in_term, context=context))
        )
    assert all(isinstance(seen, Message) for _, seen in sent)
    reply = Message(Kind.HEARTBEAT_REPLY, follower.name, leader.name, term, context=context)
    stand_in.see(follower.name, frames.of_message(reply))
    assert [one for one in sent if not isinstance(one[1], Message)] == [("a1", frames.Answer(0, {str(own): 4000}))]


@pytest.mark.parametrize("seed", range(8))
def test_no_fence_outlasts_its_lease(seed: int) -> None:
    """Under stalls, cuts and crashes: when the store ends a lease, that machine's units have been killed."""
    draw = random.Random(seed)
    with World(seed, faults_of(seed)) as world:
        stage = _stage(world)
        machines, check = stage.fleet.machines, world.on_step

        def check_fences() -> None:
            check()
            replicas = [machine.host.raft.view for machine in machines[:3] if machine.alive]
            store = max((replica.store for replica in replicas), key=lambda store: store.revision, default=None)
            for machine in machines:
                if store is not None and machine.alive and machine.host.machine.view.id in ended(store):
                    assert machine.place.kill_at <= world.now, stage.fleet.report(f"{machine.name} is not fenced")

        seen: dict[int, int] = {}  # leases, with the first revision that had them

        def ended(store: Any) -> set[int]:
            for lease in store.leases:
                seen.setdefault(lease, store.revision)
            return {lease for lease, since in seen.items() if since < store.revision and lease not in store.leases}

        world.on_step = check_fences
        for _ in range(12):
            for machine in draw.sample(machines, draw.randint(1, 4)):
                machine.stall(draw.choice([0.3, 2, 6]))
            one, other = draw.sample(machines, 2)
            fault = draw.choice(["cut", "cut", "one-way", "heal", "kill"])
            if fault == "cut":
                world.partition({one.name})
            elif fault == "one-way":
                world.cut = world.cut | {(one.name, other.name)}
            elif fault == "heal":
                world.heal()
            else:
                one.host.raft.kill()
            world.run(draw.random() * 6)
        world.heal()
        world.healed = True
        stage.until(*(f"db@{number}" for number in range(4)))
