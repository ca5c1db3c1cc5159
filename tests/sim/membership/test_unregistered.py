"""A member whose host ended after its join has no record of a machine, and can still be removed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from actors.replica.messages import ChangeConfig, Propose
from argosy_core.rules.records import MACHINES, MachineRecord, key_of
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..retiring import operating
from ..shell import Shell
from ..stage import Stage

STRAY = "0123456789abcdef0123456789abcdef"


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        made = Stage(world, 1)
        made.wait(lambda: [row["state"] for row in made.fleet.do("machine.list")] == ["ready"] * 3)
        yield made


@pytest.fixture
def shell(stage: Stage) -> Iterator[Shell]:
    with operating(stage.fleet) as made:
        yield made


def admit(stage: Stage, name: str) -> None:
    change = ChangeConfig("add_learner", STRAY, (name, "nowhere:1", ""))
    stage.fleet._until(lambda machine: machine.host.raft.ask(change, block=False), 30.0, "the join")


def members(stage: Stage) -> list[str]:
    return [row["id"] for row in stage.fleet.do("cluster.status")["members"]]


@pytest.mark.parametrize("words", [("machine", "bravo"), ("machine", STRAY), ("cluster", STRAY[:8])], ids=" ".join)
def test_it_is_removed_by_name_id_or_prefix(stage: Stage, shell: Shell, words: tuple[str, str]) -> None:
    admit(stage, "bravo")
    assert shell.ok(words[0], "remove", words[1]) == f"bravo ({STRAY}): removed\n"
    assert members(stage) == ["m1", "m2", "m3"]
    assert "unknown machine" in shell.run("machine", "remove", words[1]).stderr


def test_two_members_of_one_name_need_the_id_that_the_doctor_names(stage: Stage, shell: Shell) -> None:
    """The name must not lead to the registered machine, least of all with ``--force``."""
    record = stage.machine("m1").host.control._mailbox.actor.fleet.machines()["m2"]
    change = Propose(commands.put(key_of(MACHINES, "m2"), replace(record, name="twin").dump()))
    stage.fleet._until(lambda machine: machine.host.raft.ask(change, block=False), 30.0, "the name")
    admit(stage, "twin")
    refused = shell.run("machine", "remove", "twin", "--force")
    assert refused.exit_code == 2 and f"ambiguous: {STRAY}, m2" in refused.stderr
    [problem] = stage.fleet.do("doctor")["problems"]
    assert problem["fix"] == f"argosy machine remove {STRAY}"
    shell.ok(*problem["fix"].split()[1:])
    assert members(stage) == ["m1", "m2", "m3"]


def test_one_that_answers_has_the_guards_of_a_running_machine(
    stage: Stage, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    stage.machine("m3").crash()
    stage.wait(lambda: stage.state("m3") == "lost")
    mirror = type(stage.machine("m1").host.control._mailbox.actor.fleet)
    is_alive, find = mirror.is_alive, mirror.find
    monkeypatch.setattr(mirror, "is_alive", lambda self, machine: machine != "m2" and is_alive(self, machine))
    monkeypatch.setattr(
        mirror, "find", lambda self, *key: None if key == (MachineRecord, MACHINES, "m2") else find(self, *key)
    )
    assert "m2 is alive, but has not registered" in shell.run("machine", "remove", "m2").stderr
    assert "would have no quorum without m2" in shell.run("machine", "remove", "m2", "--force").stderr
    assert members(stage) == ["m1", "m2", "m3"]
