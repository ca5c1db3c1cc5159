"""``unit restart --rolling``: the leader restarts instances as MaxUnavailable= allows."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.deploy.restart import RESTARTS
from kernel.sim import Faults, World

from ..stage import Stage

API = "[X-Argosy]\nPort=http\nAnnounce=/services/api\nHealthCheck=tcp://:PORT\n"
FOUR = [f"api@{number}" for number in range(1, 5)]
VERB = "unit.restart-rolling"


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        yield Stage(world, 1, size=1)


def keys(stage: Stage, prefix: bytes) -> list[bytes]:
    """As the first machine that is up has them."""
    machine = next(machine for machine in stage.fleet.machines if machine.alive)
    return [key for key in machine.host.raft.view.store.live if key.startswith(prefix)]


def stopped(stage: Stage) -> list[str]:
    return [line[1:] for line in stage.log() if line.startswith("-")]


def fewest_announced(stage: Stage) -> int:
    """Follow a restart to its end."""
    counts: list[int] = []
    stage.wait(lambda: not keys(stage, RESTARTS), note=lambda: counts.append(len(keys(stage, b"/services/"))))
    return min(counts)


@pytest.mark.parametrize("most", [1, 3])
def test_no_more_instances_are_out_of_the_traffic_than_the_file_allows(stage: Stage, most: int) -> None:
    stage.put(api_=f"{API}MaxUnavailable={most}\n")
    stage.do("unit.start", *FOUR)
    stage.do(VERB, "api@", no_block=True)
    assert fewest_announced(stage) == 4 - most
    assert sorted(stopped(stage)) == FOUR and len(keys(stage, b"/services/")) == 4


def test_a_percentage_refers_to_the_started_instances(stage: Stage) -> None:
    stage.put(api_=f"{API}MaxUnavailable=60%\n")
    stage.do("unit.start", *FOUR)
    stage.do(VERB, "api@", no_block=True)
    assert fewest_announced(stage) == 2


def test_the_next_leader_continues() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(api_=API)
        stage.do("unit.start", *FOUR)
        stage.do(VERB, "api@", no_block=True)
        stage.wait(lambda: len(stopped(stage)) == 2)
        leader = next(machine for machine in stage.fleet.machines if machine.host.raft.view.leads)
        leader.crash(power=False)
        leader.start()
        stage.wait(lambda: len(stopped(stage)) == 4 and not keys(stage, RESTARTS))
        assert sorted(stopped(stage)) == FOUR and stage.running() == set(FOUR)


def test_other_units_are_restarted_one_by_one_with_their_parts(stage: Stage) -> None:
    stage.put(a=API, b=API, side="[Unit]\nPartOf=b.service\n")
    stage.do("unit.start", "a", "b", "side")
    rows = stage.do(VERB, "a", "b")
    assert [row["health"] for row in rows] == ["passing", "passing"]
    assert stage.log()[3:5] == ["-a", "+a"] and sorted(stopped(stage)) == ["a", "b", "side"]


def test_an_instance_that_does_not_recover_stops_the_restart(stage: Stage) -> None:
    stage.put(api_=API.replace("tcp://:PORT", "exec:/bin/%i") + "Update=deadline 1s\n")
    stage.do("unit.start", "api@good", "api@bad", no_block=True)
    stage.world.run(1)
    stage.do(VERB, "api@", no_block=True)
    stage.world.run(5)
    assert stopped(stage) == ["api@bad"]
    stage.do("unit.destroy", "api@bad")
    stage.world.run(3)
    assert "api@good" not in stopped(stage)
    stage.do("unit.destroy", "api@good")
    stage.wait(lambda: not keys(stage, RESTARTS), 2)


def test_the_caller_learns_why_it_has_stopped(stage: Stage) -> None:
    stage.put(api_=API.replace("tcp://:PORT", "exec:/bin/%i") + "Update=deadline 100ms\n")
    stage.do("unit.start", "api@good", "api@bad", no_block=True)
    stage.world.run(1)
    refusal = stage.refusal(VERB, "api@good")
    assert "api@bad.service is not healthy after 0.1 s" in refusal and "not restarted: api@good.service" in refusal


def test_what_cannot_be_restarted_in_steps_is_refused(stage: Stage) -> None:
    stage.put(api_=API, everywhere="[X-Fleet]\nGlobal=yes\n", web_=API)
    stage.do("unit.start", "everywhere", "web@1")
    assert stage.refusal(VERB, "nothing") == "unknown unit nothing.service"
    assert "is not started" in stage.refusal(VERB, "web@1", "api@")
    assert "is global" in stage.refusal(VERB, "everywhere")
    assert not stopped(stage)
    stage.fleet.do("unit.update", files=[{"name": "web@.service", "content": "[Service]\nExecStart=/bin/new\n"}])
    assert "is being rolled out" in stage.refusal(VERB, "web@1")
