"""Early elections after the link to the leader is lost."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import Kind, Message, Role, Settings

from .cores import ELECTION, SETTINGS, Network, drive, follower, raft, ticks
from .kills import Kill


def test_a_follower_that_loses_its_leader_campaigns_within_a_few_ticks() -> None:
    """A process that died takes its connections with it: nobody waits out the whole timeout."""
    core = follower(term=2)
    core.unreachable("3")
    ticks(core, SETTINGS.lost_link_ticks)
    assert core.role is Role.FOLLOWER, "another peer's link says nothing of the leader"
    core.unreachable("2")
    ticks(core, SETTINGS.lost_link_ticks)
    assert core.role is Role.PRE_CANDIDATE


def test_a_lost_link_does_not_disrupt_peers_that_hear_the_leader() -> None:
    """Only those who have lost it themselves grant the pre-vote; one heartbeat ends the doubt."""
    core = follower(term=2)
    asked = Message(Kind.PRE_VOTE, "3", "1", 3, index=9, log_term=9)
    core.step(asked)
    assert not drive(core).messages
    core.unreachable("2")
    core.step(asked)
    assert [(m.kind, m.reject) for m in drive(core).messages] == [(Kind.PRE_VOTE_REPLY, False)]
    core.step(Message(Kind.HEARTBEAT, "2", "1", 2))
    drive(core)
    core.step(asked)
    assert not drive(core).messages


def test_pre_votes_that_cross_do_not_split_the_vote() -> None:
    """Two of three peers are left, and time out together."""
    net = Network(raft("1"), raft("2"))
    net.tick(ELECTION)
    assert net.leaders == ["1"]


def _without_leader(size: int, behind: str = "") -> Network:
    """Leader 1 has just died; its last entry has not reached the peers in ``behind``."""
    net = Network.of(size)
    leader = net.elect("1")
    net.isolate(*behind)
    leader.propose([b"last"])
    net.settle()
    net.heal()
    del net.cores["1"]
    return net


@pytest.mark.parametrize(("size", "behind", "count"), [(3, "", 1), (3, "2", 2), (3, "3", 1), (5, "", 1), (5, "23", 3)])
def test_followers_take_turns_a_tick_apart(size: int, behind: str, count: int) -> None:
    net = _without_leader(size, behind)
    for core in net.cores.values():
        core.unreachable("1")
    net.tick(count)
    assert [net.cores[name].term for name in net.leaders] == [2]


def test_a_pre_vote_that_came_too_early_is_repeated() -> None:
    """3 ignores it, because it has not noticed the loss yet; and 3 cannot win, because its log is shorter."""
    net = _without_leader(3, behind="3")
    net.cores["2"].unreachable("1")
    net.tick(SETTINGS.lost_link_ticks)
    assert not net.leaders
    net.cores["3"].unreachable("1")
    net.tick()
    assert net.leaders == ["2"]


def test_a_follower_does_not_compete_with_the_candidate_that_it_supports() -> None:
    core = follower(term=2)
    core.unreachable("2")
    core.step(Message(Kind.PRE_VOTE, "3", "1", 3, index=9, log_term=9))
    ticks(core, SETTINGS.lost_link_ticks - 1)
    assert core.role is Role.FOLLOWER
    ticks(core, 1)
    assert core.role is Role.PRE_CANDIDATE


def test_a_new_leader_does_not_count_its_dead_predecessor_as_active() -> None:
    leader = _without_leader(5).elect("2")
    assert [peer for peer, progress in leader.progress.items() if progress.active] == ["3", "4", "5"]


@pytest.mark.parametrize("voters", [3, 5])
def test_no_order_of_events_costs_an_election_timeout(voters: int) -> None:
    """A last entry may arrive between the pre-vote and the vote, and four survivors may split their votes."""
    pauses = [Kill(seed, voters, delay=1, sync=1).ticks_without_leader() for seed in range(400)]
    assert max(pauses) < Settings().election_ticks
