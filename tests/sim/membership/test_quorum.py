"""Verdicts, reboots, retirements and the choice of voters agree on what the quorum can do without."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.operator.command import Command
from actors.replica.messages import TransferLeadership
from argosy_core.rules.retirement.records import RETIREMENT, STALLED_S, Retirement
from kernel.sim import Faults, World

from ..retiring import operating, retire, voters
from ..stage import Stage
from ..updates.test_reboots import HOOK, Site

#: Seconds within which a broken link between two followers is stored.
FOUND_S = 35


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def led_by_m1(stage: Stage) -> None:
    stage.wait(lambda: {row["state"] for row in stage.fleet.do("machine.list")} == {"ready"})
    stage.fleet.leader().host.raft.tell(TransferLeadership("m1"))
    stage.wait(lambda: stage.fleet.leader() is stage.machine("m1"))


def cut(stage: Stage, one: str, other: str) -> None:
    stage.world.cut |= {(one, other), (other, one)}


def fill_disk(stage: Stage, name: str) -> None:
    stage.machine(name).host.system.problems.report("test", "disk full: no space is left", cannot_write=True)


def on_m1(stage: Stage, verb: str, **arguments: object):
    answer = stage.machine("m1").host.control.ask(Command(verb, arguments), block=False)
    stage.wait(lambda: answer.done, 60)
    return answer.get()


def term(stage: Stage) -> int:
    return stage.machine("m1").host.raft.view.raft.term


def retirement(stage: Stage) -> Retirement:
    return Retirement.load(stage.machine("m1").host.raft.view.store.live[RETIREMENT].value)


FAULTS = {
    "m2 cannot write": lambda stage: fill_disk(stage, "m2"),
    "m2 cannot reach m3": lambda stage: cut(stage, "m2", "m3"),
}


@pytest.mark.parametrize("cause", FAULTS)
def test_a_reboot_that_would_cost_the_quorum_waits_and_is_notified_until_a_person_allows_it(world, cause) -> None:
    site = Site(world)
    site.ask("notify.add", url=HOOK, name="hook")
    led_by_m1(site)
    FAULTS[cause](site)
    world.run(FOUND_S)
    objection = f"the quorum needs m1, because {cause}"
    with operating(site.fleet) as shell:
        assert "tolerates 0 more" in shell.ok("cluster", "status")
        assert objection in shell.run("machine", "reboot", "m1", "--no-block").stderr
        site.wait(lambda: any(objection in message.body for message in site.notified), 90)
        assert "argosy lock allow m1" in site.ask("machine.updates")["round"]["reason"]
        assert not site.events and site.state("m1") == "ready"

        shell.ok("lock", "allow", "m1")
        site.wait(lambda: ("m1", "reboot") in [event[:2] for event in site.events], 60)


def test_a_broken_link_delays_only_the_voter_that_connects_the_others_and_only_while_it_lasts(world) -> None:
    stage = Stage(world, 1)
    led_by_m1(stage)
    token = on_m1(stage, "lock.acquire", machine="a-server")["token"]
    waiting = stage.machine("m1").host.control.ask(Command("lock.acquire", {"machine": "m1", "wait": 300}), block=False)
    cut(stage, "m2", "m3")
    world.run(FOUND_S)
    problems = {problem["id"]: problem for problem in on_m1(stage, "doctor")["problems"]}
    assert "m2 cannot reach m3" in problems["quorum-margin"]["reason"]
    on_m1(stage, "lock.release", machine="a-server", token=token)
    world.run(2)
    on_m1(stage, "lock.release", machine="m2", token=on_m1(stage, "lock.acquire", machine="m2")["token"])
    assert not waiting.done

    world.heal()
    stage.wait(lambda: waiting.done, FOUND_S)
    assert waiting.get()["granted"] and not stage.machine("m1").host.system.problems.texts


@pytest.mark.parametrize("ends", [("m2", "m3"), ("m1", "m2")], ids="-".join)
def test_a_broken_link_counts_after_15_seconds_even_if_the_leader_steps_down_for_it(world, ends) -> None:
    stage = Stage(world, 1)
    led_by_m1(stage)
    world.run(4.5)
    cut(stage, *ends)
    world.run(15)
    for _ in range(8):
        assert on_m1(stage, "cluster.status")["quorum_margin"] == 0
        world.run(2)
    assert on_m1(stage, "cluster.status")["broken_links"] == [ends]


def test_a_standby_replaces_a_voter_that_cannot_write(world) -> None:
    stage = Stage(world, 1, 4)
    led_by_m1(stage)
    on_m1(stage, "cluster.voters", size=3)
    stage.wait(lambda: on_m1(stage, "cluster.voters")["standby"] == ["m4"])
    disk = stage.machine("m2").disk
    disk.full = "disk full: the log could not be written"
    disk._busy = True  # Writes wait, as real ones do.
    on_m1(stage, "secret.set", name="any", value=b"write")
    world.run(45)
    assert on_m1(stage, "cluster.voters")["standby"] == ["m4"]
    world.run(45)
    assert on_m1(stage, "cluster.voters")["standby"] == ["m2"]
    assert on_m1(stage, "cluster.status")["quorum_margin"] == 1


def test_fewer_voters_are_chosen_among_those_that_write_and_reach_each_other(world) -> None:
    stage = Stage(world, 1, 5)
    led_by_m1(stage)
    fill_disk(stage, "m2")
    cut(stage, "m3", "m4")
    world.run(FOUND_S)
    on_m1(stage, "cluster.voters", size=3)
    stage.wait(lambda: on_m1(stage, "cluster.voters")["voters"] == ["m1", "m3", "m5"])


def test_a_retirement_is_refused_if_the_remaining_voters_cannot_reach_each_other(world) -> None:
    stage = Stage(world, 1)
    led_by_m1(stage)
    cut(stage, "m2", "m3")
    world.run(FOUND_S)
    with operating(stage.fleet) as shell:
        refusal = shell.run("machine", "retire", "m1", "--no-block").stdout
        assert "nothing was changed" in refusal and "the quorum needs m1, because m2 cannot reach m3" in refusal
        assert "m2 cannot reach m3" in shell.run("machine", "remove", "m1", "--force").stderr
        retire(shell, "m3")
        assert voters(shell) == ["m1", "m2"]


def test_a_retirement_fails_once_if_the_link_breaks_later_and_the_leader_stays(world) -> None:
    stage = Stage(world, 1)
    led_by_m1(stage)
    before = term(stage)
    cut(stage, "m2", "m3")
    on_m1(stage, "machine.retire", machine="m1")
    stage.wait(lambda: retirement(stage).phase.is_over, 200)
    assert retirement(stage).phase == "failed" and "m2 cannot reach m3" in retirement(stage).activity
    assert term(stage) == before


def test_a_retirement_that_goes_round_in_circles_is_reported_as_stalled(world) -> None:
    stage = Stage(world, 1)
    led_by_m1(stage)
    cut(stage, "m2", "m3")
    on_m1(stage, "machine.retire", machine="m1")

    def change_the_obstacle(is_full: bool) -> None:
        """Give the retirement the other one of two reasons to wait."""
        before = retirement(stage).activity
        if is_full:
            fill_disk(stage, "m2")
        else:
            stage.machine("m2").host.system.problems.clear("test")
        stage.wait(lambda: retirement(stage).activity != before)

    stage.wait(lambda: "cannot reach" in retirement(stage).activity, FOUND_S)
    for is_full in (True, False, True):
        change_the_obstacle(is_full)
    record = retirement(stage)
    assert record.is_stalled(record.since + STALLED_S - 0.5)


def test_plans_name_the_verdicts_that_turn_to_no(world) -> None:
    stage = Stage(world, 1, 5)
    led_by_m1(stage)
    with operating(stage.fleet) as shell:
        for number, site in enumerate("aabbc", 1):
            shell.ok("machine", "metadata", f"m{number}", f"site={site}")
        plan = shell.ok("machine", "retire", "m2", "--dry-run")
        assert "the cluster will no longer survive the loss of any one site: without site b, 2 of 4 votes" in plan
        assert "argosy cluster voters 3" in plan and "any one machine" not in plan

        assert not shell.run("cluster", "voters", "3").stderr
        stage.wait(lambda: len(voters(shell)) == 3)
        assert "no longer" not in shell.ok("machine", "retire", "m2", "--dry-run")
        assert "--metadata site=SITE" in shell.run("machine", "remove", "m5", "--force").stderr
        stage.wait(lambda: len(voters(shell)) == 3)
        warning = " ".join(shell.run("cluster", "voters", "1").stderr.split())
        assert "no longer survive the loss of any one machine" in warning and "argosy cluster voters 3" in warning
