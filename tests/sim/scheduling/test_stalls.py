"""A machine whose kernel answers keeps its services, and a dead one loses them as quickly as ever."""

from __future__ import annotations

import math
from collections.abc import Iterator

import pytest

from actors.replica.grace import Grace
from actors.replica.presence import Presence
from argosy_core.rules.cluster import stalls as rules
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.cluster.stalls import STALL_S_MAX, STALLS
from argosy_core.rules.records import ALIVE, ENDPOINTS, key_of
from kernel.sim import Faults, World

from .. import stalls
from ..fleet import FleetFailure
from ..seeds import few_of
from ..stage import Stage

WEB = "Restart=always\n[X-Argosy]\nPort=http\n"
STRICT = WEB + "OnPartition=stop\n"


@pytest.fixture
def world() -> Iterator[World]:
    with World(3, Faults()) as world:
        yield world


def ready(world: World, agents: int = 0, **about: dict) -> Stage:
    stage = Stage(world, 3, agents=agents, **about)
    stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * (3 + agents))
    return stage


def run(stage: Stage, **files: str) -> None:
    stage.put(**files)
    stage.do("unit.start", *files)
    stage.fleet.books.kept |= {f"{name}.service" for name, text in files.items() if "OnPartition=stop" not in text}


def on(machine: str) -> str:
    return f"[X-Fleet]\nMachineID={machine}\n"


def stored(stage: Stage, prefix: bytes) -> list[bytes]:
    stage.wait(stage.fleet.leader)
    return sorted(key for key in stage.fleet.leader().host.raft.view.store.live if key.startswith(prefix))


def test_a_paused_host_keeps_its_service_and_its_traffic_and_is_reported(world: World) -> None:
    stage = ready(world)
    run(stage, web=WEB + on("m3"))
    stage.world.run(1)
    endpoints = stored(stage, ENDPOINTS)
    stage.machine("m3").pause(15)
    world.run(10)
    assert stored(stage, ENDPOINTS) == endpoints != []
    (row,) = (row for row in stage.fleet.do("machine.list") if row["name"] == "m3")
    assert row["problems"][0].startswith("host stalled: ")
    assert "m3: host stalled" in [one["summary"] for one in stage.fleet.do("troubles")["troubles"]]
    stage.wait(lambda: not stored(stage, STALLS), 7)
    assert stage.log() == ["+web"] and not stage.fleet.do("troubles")["troubles"]


def test_a_hung_host_loses_its_units_at_the_limit_even_if_the_leader_changes(world: World) -> None:
    stage = ready(world, agents=1)
    run(stage, web=WEB + on("a1"))
    stage.machine("a1").pause(1000)
    world.run(STALL_S_MAX / 2)
    leader = stage.fleet.leader()
    leader.crash(power=False)
    world.call_later(1, leader.start)
    world.run(STALL_S_MAX / 2)
    assert key_of(ALIVE, "a1") in stored(stage, ALIVE)
    stage.wait(lambda: key_of(ALIVE, "a1") not in stored(stage, ALIVE), LEASE_S + 1)
    assert not stored(stage, STALLS)


@pytest.mark.parametrize("how", ["power", "process"])
def test_a_stalled_machine_that_dies_loses_its_units_within_a_lease(world: World, how: str) -> None:
    stage = ready(world)
    run(stage, web=WEB)
    machine = stage.machine(stage.where("web"))
    machine.pause(100)
    world.run(8)
    machine.crash(power=how == "power")
    stage.wait(lambda: stage.log().count("+web") == 2, LEASE_S + 0.5)


def test_the_services_of_a_silent_leader_do_not_wait_for_the_election_as_well(world: World) -> None:
    stage = ready(world)
    stage.put(web_=WEB)
    stage.do("unit.start", "web@1", "web@2", "web@3")
    leader = stage.fleet.leader().name
    (unit,) = (unit for unit, machine in stage.homes().items() if machine == leader)
    stage.fleet.books.kept.add(f"{unit}.service")
    world.partition({leader})
    stage.wait(lambda: stage.log().count(f"+{unit}") == 2, LEASE_S + 0.4)


def test_an_exclusive_service_does_not_wait_for_its_paused_host(world: World) -> None:
    """The fence has stopped it, so only the end of the lease brings it back."""
    stage = ready(world)
    run(stage, solo=STRICT)
    stage.machine(stage.where("solo")).pause(100)
    stage.wait(lambda: stage.log() == ["+solo", "-solo", "+solo"], LEASE_S + 2)


def test_a_leader_that_pauses_after_one_lost_knock_knocks_again(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    stage = ready(world, agents=1)
    run(stage, web=WEB + on("a1"))
    leader = stage.fleet.leader()
    stage.machine("a1").pause(30)
    world.run(2 * LEASE_S)
    monkeypatch.setattr(leader.net, "silent_s", lambda _: math.inf)
    knocks = []
    with monkeypatch.context() as loss:
        loss.setattr(leader.net, "knock", knocks.append)
        stage.wait(lambda: "a1" in knocks)
    for voter in stage.fleet.machines[:3]:  # all of them, so that the leader stays the same
        voter.pause(3.5)
    world.run(10)
    assert key_of(ALIVE, "a1") in stored(stage, ALIVE)


def test_a_job_does_not_cost_its_neighbours_their_traffic(world: World) -> None:
    stage = ready(world)
    run(stage, web=WEB + on("m3"), job="Type=oneshot\nRemainAfterExit=yes\n" + on("m3"))
    stage.machine("m3").pause(100)
    world.run(2 * LEASE_S)
    assert stored(stage, ENDPOINTS) and stored(stage, STALLS) == [key_of(STALLS, "m3")]


def test_new_units_do_not_wait_for_a_stalled_machine(world: World) -> None:
    """The first are placed before the leader knows of the stall."""
    stage = ready(world, agents=1)
    stage.put(web_=WEB)
    stage.machine("a1").pause(100)
    for first, seconds in ((1, LEASE_S + 1), (9, 1)):
        names = [f"web@{number}" for number in range(first, first + 8)]
        stage.do("unit.start", *names, no_block=True)
        stage.wait(lambda names=names: all(map(stage.where, names)), seconds)


@pytest.mark.parametrize("pause_s", [3.0, 3.2])
def test_a_unit_stays_if_its_stalled_machine_claims_it_before_it_is_taken_away(world: World, pause_s: float) -> None:
    """With slow disks, the scheduler decides while the claim is still being written."""
    stage = ready(world, agents=1)
    stage.put(web_=WEB)
    ended = []
    stage.fleet.books.on_end = lambda unit, machine: ended.append((unit, machine))
    world.faults.disk_s_min = world.faults.disk_s_max = 0.3
    stage.machine("a1").pause(pause_s)
    names = [f"web@{number}" for number in range(1, 9)]
    stage.do("unit.start", *names, no_block=True)
    world.run(15)
    assert all(map(stage.where, names))
    assert ended == []


@pytest.fixture
def large(world: World) -> Iterator[Stage]:
    """Agents have the long leases of a large fleet."""
    agent = {"metadata": {"role": "agent"}}
    with stalls.large_fleet():
        yield ready(world, agents=2, a1=agent, a2=agent)


ON_AGENTS = "[X-Fleet]\nMachineMetadata=role=agent\n"


@pytest.mark.parametrize("how", ["power", "process"])
def test_a_large_fleet_fails_over_as_quickly_as_a_small_one(large: Stage, how: str) -> None:
    run(large, web=WEB + ON_AGENTS)
    large.world.run(3)
    large.machine(large.where("web")).crash(power=how == "power")
    large.wait(lambda: large.log().count("+web") == 2, LEASE_S + 0.5)


def cut_off_exclusive_unit(stage: Stage) -> None:
    run(stage, solo=STRICT + ON_AGENTS)
    stage.world.run(3)
    stage.world.partition({stage.where("solo")})
    stage.wait(lambda: stage.log() == ["+solo", "-solo", "+solo"], 17)


def test_a_long_lease_is_not_shortened_while_a_fence_relies_on_it(large: Stage) -> None:
    cut_off_exclusive_unit(large)


def test_only_machines_with_exclusive_units_renew_long_leases_often(large: Stage) -> None:
    def renewals() -> int:
        desks = [large.machine(name).host.desk._mailbox.actor for name in ("m1", "m2", "m3")]
        before = sum(desk.asked.get("KeepAlive", 0) for desk in desks)
        large.world.run(16)
        return sum(desk.asked.get("KeepAlive", 0) for desk in desks) - before

    large.world.run(3)
    assert 4 <= renewals() <= 6
    run(large, solo=STRICT + ON_AGENTS)
    assert 10 <= renewals() <= 12


@pytest.mark.parametrize("seed", few_of(range(1, 13), 1, found=[708, 783]))
def test_no_healthy_unit_ends_without_need(seed: int) -> None:
    stalls.play(seed)


# -- planted defects -----------------------------------------------------------------------------------------------


def test_the_simulator_notices_a_long_lease_that_ends_before_its_fence(
    large: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rules, "needs_fence", lambda *_: False)
    with pytest.raises(FleetFailure, match="solo.service starts on a. while it runs on"):
        cut_off_exclusive_unit(large)


@pytest.mark.parametrize(
    ("target", "name", "defect", "seeds", "complaint"),
    [
        (Presence, "spares", lambda *_: False, (6, 14, 16, 17), "without need"),
        (Presence, "_is_dead", lambda *_: False, (2, 4, 5, 7), "have not moved"),
        (Grace, "seconds", 1000.0, (9,), "have not moved"),
    ],
    ids=["no knocks", "silence counts as an answer", "no limit"],
)
def test_the_simulator_notices_defects_of_the_knocks(
    monkeypatch: pytest.MonkeyPatch, target: object, name: str, defect: object, seeds: tuple[int, ...], complaint: str
) -> None:
    monkeypatch.setattr(target, name, defect)
    with pytest.raises(FleetFailure, match=complaint):
        list(map(stalls.play, seeds))
