"""A standby that has lost its leader says so, and knows until when its store was complete."""

from __future__ import annotations

import json
from collections.abc import Iterator

import msgspec
import pytest

import argosy
from actors.operator.command import Command
from actors.replica.completeness import CHECK_S
from actors.replica.messages import Status
from kernel.sim import Faults, World

from ..membership.test_second_server import grown
from ..shell import Shell, in_front_of
from ..stage import Stage

LAST_KNOWN = "this is the last known state, as of "
DATABASE = (
    "[Service]\nExecStart=/bin/serve\nStateDirectory=shop.db\n[X-Argosy]\nApplication=shop\n[X-Fleet]\nMachineID=m1\n"
)
VIEWS = (
    "app list",
    "app status shop",
    "cluster status",
    "machine list",
    "machine show m1",
    "service list",
    "top --once",
    "unit list",
    "volume list",
)


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        stage = grown(world, agents=1)
        stage.fleet.do("app.deploy", name="shop", files=[{"name": "shop-db.service", "content": DATABASE}])
        stage.wait(lambda: stage.fleet.do("app.status", name="shop")["state"] == "running", 120)
        yield stage


@pytest.fixture
def shell(stage: Stage) -> Iterator[Shell]:
    """The command line on the standby."""
    with in_front_of(stage.fleet) as shell:
        stage.fleet.machines.sort(key=lambda machine: machine.name != "m2")
        yield shell


def complete_for(stage: Stage) -> float:
    """Return how long ago the standby's store was last known to be complete."""
    standby = stage.machine("m2")
    answer = standby.host.raft.ask(Status(), block=False)
    stage.wait(lambda: answer.done)
    return standby.wall() - answer.get().complete_at


def check_doctor(shell: Shell) -> None:
    began = shell.world.now
    result = shell.run("doctor")
    assert shell.world.now - began < 5  # The client needs the rest of ten seconds to find the standby.
    outage = result.stdout.partition("\n\n")[0]
    assert result.exit_code == 1 and outage.startswith("critical: the standby m2 cannot reach m1")
    assert "last known state, as of" in outage and outage.endswith("\n    argosy cluster takeover")
    assert "\nok:" not in result.stdout and "earlier version" not in result.stdout


@pytest.mark.parametrize("is_silent", [False, True])
def test_every_view_is_marked_until_the_first_server_returns(stage: Stage, shell: Shell, is_silent: bool) -> None:
    stage.machine("m1").crash(is_silent=is_silent)
    stage.world.run(8)
    assert [view for view in VIEWS if LAST_KNOWN not in shell.run(*view.split()).output] == []
    result = shell.run("app", "status", "shop", "--json")
    status = msgspec.json.decode(result.stdout, type=argosy.AppStatus)
    assert (result.exit_code, status.state, status.healthy) == (3, "unknown", 0) and status.last_seen_s > 6
    for subject in ("app", "machine", "volume"):
        rows = [row for row in json.loads(shell.ok(subject, "list", "--json")) if row.get("name") != "m2"]
        assert rows and all(row["state"] == "unknown" and row["last_seen_s"] > 6 for row in rows)
    assert json.loads(shell.ok("cluster", "status", "--json"))["last_seen_s"] > 6
    assert [(row["active"], row["since_s"]) for row in json.loads(result.stdout)["instances"]] == [("unknown", None)]
    check_doctor(shell)

    stage.machine("m1").start()
    stage.wait(lambda: "running, 1/1 healthy" in shell.run("app", "status", "shop").stdout, 60)
    assert not any(LAST_KNOWN in shell.run(*view.split()).output for view in VIEWS)


def test_a_watch_outlasts_the_outage(stage: Stage, shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    stage.machine("m1").crash()
    stage.world.run(8)
    monkeypatch.setattr("argosy.cli.commands.options.follow", lambda show, again: (show(), show()))
    assert shell.ok("app", "status", "shop", "--watch").count("shop: unknown") == 2


def test_a_restart_does_not_make_the_outage_look_recent(stage: Stage, shell: Shell) -> None:
    stage.machine("m1").crash(is_silent=True)
    stage.world.run(100)
    stage.machine("m2").crash(power=True)
    stage.machine("m2").start()
    stage.world.run(8)
    assert 108 <= complete_for(stage) < 115
    assert 108 <= json.loads(shell.ok("cluster", "status", "--json"))["last_seen_s"] < 115
    result = shell.run("app", "status", "shop")
    assert result.exit_code == 3 and "no leader has been known here for 11" in result.stderr
    check_doctor(shell)


def test_an_agent_shows_nothing_itself_and_names_the_standby(stage: Stage) -> None:
    stage.machine("m1").crash(is_silent=True)
    stage.world.run(15)
    answer = stage.machine("a1").host.control.ask(Command("app.status", {"name": "shop"}), block=False)
    stage.wait(lambda: answer.done)
    assert str(answer.error).endswith("no copy of the store; ask: m1, m2")


def test_an_idle_cluster_and_a_slow_leader_are_no_outage(stage: Stage, shell: Shell) -> None:
    standby = stage.machine("m2").host
    assert not stage.world.run_until(lambda: not standby.raft.view.raft.leader, 120)  # The standby gets ready.
    entries = standby.raft.view.raft.log.last_index
    assert not stage.world.run_until(lambda: not standby.raft.view.raft.leader, 120)
    assert complete_for(stage) <= CHECK_S + 0.5 and standby.raft.view.raft.log.last_index == entries
    stage.machine("m1").pause(2.5)
    for _ in range(20):
        assert "running, 1/1 healthy" in shell.ok("app", "status", "shop")
        stage.world.run(0.25)


def test_a_full_standby_is_complete_only_until_the_first_write_that_it_lacks(stage: Stage) -> None:
    standby = stage.machine("m2")
    standby.disk.fill()
    stage.machine("m1").host.control.ask(Command("kv.put", {"key": "/after-lag", "value": "1"}), block=False)
    stage.world.run(70)
    assert standby.host.raft.view.raft.leader == "m1"
    assert 69 <= complete_for(stage) < 75
    assert 69 <= standby.wall() - standby.place.complete_at < 75  # what a recovery would find
    standby.disk.free()
    stage.wait(lambda: complete_for(stage) <= CHECK_S + 0.5, 10)
