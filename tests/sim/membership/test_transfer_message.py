"""``TransferLeadership`` from the command line changes the leader, or is refused."""

from __future__ import annotations

import pytest

from actors.operator.command import Command
from kernel.sim import Faults, World

from ..stage import Stage


@pytest.fixture
def stage():
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        world.run(10)
        yield stage


def refusal(stage, receiver, to, verb="actor.ask"):
    """Send the message through the leader, and return the error, which is empty if there is none."""
    arguments = {"path": f"{receiver.name}/raft", "message": {"type": "TransferLeadership", "to": to}}
    future = stage.fleet.leader().host.control.ask(Command(verb, arguments), block=False)
    assert stage.world.run_until(lambda: future.done, 30)
    return str(future.error or "")


def roles(stage):
    leader = stage.fleet.leader()
    return leader, next(machine for machine in stage.fleet.machines if machine is not leader)


@pytest.mark.parametrize("verb", ["actor.ask", "actor.tell"])
def test_the_leader_has_changed_when_the_command_ends(stage, verb):
    leader, follower = roles(stage)
    assert not refusal(stage, leader, follower.name, verb)
    assert stage.fleet.leader() is follower
    assert not refusal(stage, follower, None, verb)
    assert stage.fleet.leader() is not follower


def test_only_the_leader_hands_over_and_only_to_another_voter(stage):
    leader, follower = roles(stage)
    assert refusal(stage, follower, follower.name).endswith(f"; send it to {leader.name}/raft")
    assert refusal(stage, leader, leader.name).startswith(f"{leader.name} leads already")


def test_a_transfer_to_a_lost_voter_fails(stage):
    leader, follower = roles(stage)
    follower.crash()
    assert refusal(stage, leader, follower.name).startswith(f"{follower.name} has not taken over from {leader.name}")
    assert refusal(stage, leader, follower.name).startswith(f"{follower.name} does not answer")
    assert stage.fleet.leader() is leader


def test_a_message_for_a_follower_is_not_passed_on(stage):
    leader, follower = roles(stage)
    follower.crash()
    assert refusal(stage, follower, None).endswith(f"; send it to {leader.name}/raft")
