"""Early elections after the link to the leader is lost."""

from __future__ import annotations

from brain.raft import Kind, Message, Role

from .cores import ELECTION, SETTINGS, Network, drive, follower, raft, ticks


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
