"""A second server is a standby, which the first one's quorum does not need."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.machine import ShutDown
from actors.operator.command import Command
from argosy.host.recovery.takeover import stop_leading
from argosy.host.shutdown import STOP_UNITS_S
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..notify.senders import add_senders
from ..stage import Stage
from ..steering.cloud import TOKEN, Rented, address_of


def grown(world: World, agents: int = 0, **about: dict[str, str]) -> Stage:
    """Return m1, which m2 has joined.  m3 is still off."""
    stage = Stage(world, 1, 3, lambda fleet: setattr(fleet, "founders", frozenset({"m1"})), agents, **about)
    stage.fleet.join("m2")
    world.run(30)
    return stage


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as made:
        yield made


def voters(stage: Stage) -> list[str]:
    return stage.fleet.do("cluster.voters")["voters"]


def refusal(stage: Stage, **arguments: object) -> str:
    answer = stage.machine("m1").host.control.ask(Command("cluster.voters", arguments), block=False)
    stage.world.run(2)
    return str(answer.error)


def test_its_loss_is_reported_and_costs_only_its_own_services(world: World) -> None:
    stage = grown(world, agents=1)
    assert stage.fleet.do("cluster.voters")["standby"] == ["m2"]
    stage.put(web_="[X-Argosy]\nOnPartition=stop\n")
    names = [f"web@{number}" for number in range(6)]
    stage.do("unit.start", *names)
    stage.until(*names)
    before = stage.homes()
    assert set(before.values()) == {"m1", "m2", "a1"}
    stage.machine("m2").crash(is_silent=True)
    kept = {unit: home for unit, home in before.items() if home != "m2"}
    assert not world.run_until(lambda: not kept.items() <= stage.homes().items(), 120)
    stage.until(*names)
    problems = stage.fleet.do("doctor")["problems"]
    assert any(problem["id"] == "machine-lost/m2" for problem in problems), problems


def test_all_three_vote_once_all_three_answer(world: World) -> None:
    stage = grown(world)
    stage.machine("m2").crash()
    world.run(10)
    stage.fleet.join("m3")
    world.run(30)
    assert voters(stage) == ["m1"]
    stage.machine("m2").start()
    world.run(30)
    assert voters(stage) == ["m1", "m2", "m3"]
    assert "two servers, not 3" in refusal(stage, demote="m2")


@pytest.mark.parametrize(("demoted", "remaining"), [("m2", "m1"), ("m1", "m2")])
def test_an_option_gives_it_a_vote_which_only_another_option_takes(world: World, demoted: str, remaining: str) -> None:
    stage = grown(world)
    assert "--promote m2" in str(stage.fleet.do("doctor"))
    assert "only voter" in refusal(stage, demote="m1")
    stage.fleet.do("cluster.voters", promote="m2")
    world.run(120)
    assert voters(stage) == ["m1", "m2"]
    assert "--demote NAME" in str(stage.fleet.do("doctor"))
    stage.fleet.do("cluster.voters", demote=demoted)
    world.run(120)
    assert voters(stage) == [remaining]


def test_it_gets_no_vote_that_would_stop_the_cluster_or_be_taken_again(world: World) -> None:
    stage = grown(world)
    assert "only one of" in refusal(stage, promote="m2", size=3)
    stage.machine("m2").crash()
    world.run(60)
    assert "is down" in refusal(stage, promote="m2")
    stage.fleet.do("cluster.voters", size=1)
    assert "limited to one voter" in refusal(stage, promote="m2")


def test_the_first_server_retires_and_an_agent_follows(world: World) -> None:
    stage = grown(world, agents=1)
    assert set(stage.machine("a1").host.raft.view.addresses) == {"m1", "m2"}
    stage.fleet.do("machine.retire", machine="m1")
    second = stage.machine("m2").host.raft.view
    assert world.run_until(lambda: second.leads and second.raft.config.everyone == {"m2"}, 300)
    stage.machine("m1").crash()
    world.run(30)
    states = {row["name"]: row["state"] for row in stage.fleet.do("machine.list")}
    assert states == {"m2": "ready", "a1": "ready"}


def start_timer(stage: Stage) -> None:
    """Run the job ``tick`` every minute."""
    files = {
        "tick.service": "[Service]\nType=oneshot\nExecStart=/bin/true\n",
        "tick.timer": "[Timer]\nOnCalendar=*:*:00\n",
    }
    stage.fleet.do("unit.submit", files=[{"name": name, "content": text} for name, text in files.items()])
    stage.fleet.do("unit.start", units=["tick.timer"])


def test_jobs_and_alerts_go_on_while_it_is_off(world: World) -> None:
    senders = []

    def prepare(fleet: Fleet) -> None:
        fleet.founders = frozenset({"m1"})
        senders.append(add_senders(fleet))

    stage = Stage(world, 1, 2, prepare)
    stage.fleet.join("m2")
    world.run(30)
    hook = senders[0]["json://127.0.0.1/hook"]
    stage.fleet.do("notify.add", url="json://127.0.0.1/hook", name="hook")
    start_timer(stage)
    stage.machine("m2").crash(is_silent=True)
    world.run(600)
    assert "Argosy: lost machine m2" in hook.titles
    assert stage.runs("tick") >= 9
    stage.machine("m2").start()
    stage.wait(lambda: "Argosy: resolved: lost machine m2" in hook.titles, 120)
    assert voters(stage) == ["m1"]


def test_a_server_that_steps_aside_claims_nothing_and_starts_no_job(world: World, monkeypatch) -> None:
    first = Rented(world, monkeypatch, 1)
    first.enable()
    first.ask("ingress.dns.enable", names=["a.test"], zones=["test"], provider="rfc2136", credentials=TOKEN)
    start_timer(first)
    first.wait(lambda: first.runs("tick") and first.cloud.records["a.test"] == (address_of("m1"),), 120)
    host = first.machine("m1").host
    stop_leading(host.system)
    stopping = host.machine.ask(ShutDown(STOP_UNITS_S, keeps_storage=True), block=False)
    assert world.run_until(lambda: stopping.done, 200) and not first.running()
    before = first.runs("tick"), len(first.cloud.requests)
    world.run(900)
    assert (first.runs("tick"), len(first.cloud.requests)) == before
