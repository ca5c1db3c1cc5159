"""A removed machine stops its units, but only if the cluster has a record of the removal."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from click.testing import CliRunner

from actors.operator.command import Command
from actors.replica.membership import RemovedError
from actors.replica.messages import OVERLOADED, ChangeConfig, Propose, ReplicaError
from actors.replica.proposals import Proposals
from argosy.cli.commands.clusters.machine import machine_remove
from argosy.cli.session import ClientSession
from argosy_core.rules.records import AGENTS, MACHINES, REMOVED, key_of
from argosy_core.store import commands
from kernel.sim import Faults, World

from ...mock_session import mock_session
from ..fleet import FleetMachine
from ..stage import Stage


@pytest.fixture
def stage() -> Iterator[Stage]:
    """Three voters and an agent, each of which runs ``web``."""
    with World(1, Faults()) as world:
        stage = Stage(world, 1, agents=1)
        stage.put(web="[X-Fleet]\nGlobal=yes")
        stage.do("unit.start", "web")
        stage.wait(lambda: stage.where("web") == "a1m1m2m3")
        yield stage


def chosen(stage: Stage, role: str) -> FleetMachine:
    leader = stage.fleet.leader()
    follower = next(machine for machine in stage.fleet.machines if machine is not leader)
    return {"agent": stage.machine("a1"), "follower": follower, "leader": leader}[role]


def last_words(stage: Stage, machine: FleetMachine) -> str:
    stage.wait(lambda: machine.failure is not None, 60)
    assert isinstance(machine.failure, RemovedError)
    return str(machine.failure)


@pytest.mark.parametrize("role", ["agent", "follower", "leader"])
def test_a_machine_that_is_removed_while_it_runs_stops_its_units(stage: Stage, role: str) -> None:
    machine = chosen(stage, role)
    other = next(other for other in stage.fleet.machines if other is not machine)
    other.host.control.ask(Command("machine.remove", {"machine": machine.name, "force": True}), block=False)
    words = last_words(stage, machine)
    assert machine.name not in stage.where("web")
    assert "its units are stopped" in words


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_voter_that_is_sent_its_own_removal_is_removed_completely(stage: Stage, role: str) -> None:
    machine = chosen(stage, role)
    answer = machine.host.control.ask(Command("machine.remove", {"machine": machine.name, "force": True}), block=False)
    assert "its units are stopped" in last_words(stage, machine)
    live = stage.fleet.leader().host.raft.view.store.live
    assert key_of(REMOVED, machine.name) in live and key_of(MACHINES, machine.name) not in live
    assert answer.done and answer.error is None


def test_a_removal_is_not_done_while_the_machine_keeps_a_reboot_lock(stage: Stage, monkeypatch) -> None:
    stage.fleet.do("lock.acquire", machine="a1", wait=0.0)
    stage.machine("a1").crash(power=True)
    stage.wait(lambda: stage.state("a1") == "lost")
    refusal_of = Proposals._refusal

    def refuse_locks(self, message, size):
        is_lock = commands.name_of(message.command) == commands.LOCK
        return ReplicaError(OVERLOADED, "too many commands") if is_lock else refusal_of(self, message, size)

    with monkeypatch.context() as patch:
        patch.setattr(Proposals, "_refusal", refuse_locks)
        answer = stage.fleet.leader().host.control.ask(Command("machine.remove", {"machine": "a1"}), block=False)
        stage.wait(lambda: answer.done)
    assert "too many commands" in str(answer.error)
    stage.fleet.do("machine.remove", machine="a1")
    assert [group["holders"] for group in stage.fleet.do("lock.status")] == [[]]


@pytest.mark.parametrize("role", ["agent", "follower"])
def test_a_host_that_starts_after_the_removal_stops_what_it_finds(stage: Stage, role: str) -> None:
    machine = chosen(stage, role)
    machine.crash(power=False)
    stage.wait(lambda: stage.state(machine.name) == "lost")
    stage.fleet.do("machine.remove", machine=machine.name)
    assert machine.name in stage.where("web")
    machine.start()
    words = last_words(stage, machine)
    assert machine.name not in stage.where("web")
    assert "its units are stopped" in words


@pytest.mark.parametrize("role", ["agent", "follower"])
def test_a_machine_that_is_merely_rejected_keeps_its_units(stage: Stage, role: str) -> None:
    """A cluster that was restored from an older snapshot does not know it either."""
    machine = chosen(stage, role)
    forget = Propose(commands.delete(key_of(AGENTS, "a1"))) if role == "agent" else ChangeConfig("remove", machine.name)
    stage.fleet.leader().host.raft.ask(forget, block=False)
    assert "its units keep running" in last_words(stage, machine)
    assert machine.name in stage.where("web")


def test_a_machine_that_is_cut_off_stops_its_units_only_when_it_hears_of_its_removal(stage: Stage) -> None:
    machine, voters = stage.machine("a1"), ("m1", "m2", "m3")
    stage.world.cut.update(pair for voter in voters for pair in (("a1", voter), (voter, "a1")))
    stage.world.run(10)
    stage.fleet.leader().host.control.ask(Command("machine.remove", {"machine": "a1"}), block=False)
    stage.world.run(20)
    assert "a1" in stage.where("web") and machine.failure is None
    stage.world.cut.clear()
    last_words(stage, machine)
    assert "a1" not in stage.where("web")


@pytest.mark.parametrize(
    ("details", "warning"),
    [
        ({}, "m2 will stop its units (web.service)"),
        ({"state": "lost"}, "m2 could not be told. Unless it is off, it may still run web.service"),
    ],
)
def test_the_command_says_what_may_still_run(details: dict[str, str], warning: str) -> None:
    shown = {"id": "2", "name": "m2", "state": "ready", "running": ["web.service"]} | details
    shown |= dict.fromkeys(("address", "architecture", "systemd", "supervisor", "engine"), "")
    shown |= {"metadata": {}, "memory": 0, "reserved_cpus": 0, "reserved_memory": 0}
    status = {"name": "", "members": [], "leader": "", "term": 0, "commit_index": 0, "revision": 0, "quorum_margin": 0}
    answers = {"volume.list": [], "machine.list": [], "cluster.status": status}
    session = mock_session(ClientSession, call=lambda command: answers.get(command.verb, shown))
    session.try_call = lambda command: []
    result = CliRunner().invoke(machine_remove, ["m2"], obj=session)
    assert result.stdout == "m2 (2): removed\n"
    assert warning in result.stderr and "apt remove argosy" in result.stderr
