"""PreVote and CheckQuorum: section 9.6 of Ongaro's dissertation."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import Kind, Message, Role

from .cores import ELECTION, Network, drive, established, follower, leader, raft, ticks


def test_9_6_a_partitioned_peer_does_not_disrupt_the_leader() -> None:
    """A partitioned server will not be able to increase its term, since it can't receive permission
    from a majority of the cluster.  It comes back as a follower of the same leader.
    """
    net = Network.of(3)
    lead = net.elect("1")
    term = lead.term
    net.isolate("3")
    net.tick(10 * ELECTION)
    assert net.cores["3"].term == term
    net.heal()
    net.tick(3)
    assert net.leaders == ["1"]
    assert lead.term == term
    assert net.cores["3"].leader == "1"


def test_9_6_a_pre_vote_changes_nothing_at_those_that_grant_it() -> None:
    """Neither term nor vote, however many ask; nothing is written."""
    core = raft(term=3)
    for peer in ("2", "3", "2"):
        core.step(Message(Kind.PRE_VOTE, peer, "1", 4))
    done = drive(core)
    assert [(m.kind, m.to, m.term, m.reject) for m in done.messages] == [
        (Kind.PRE_VOTE_REPLY, peer, 4, False) for peer in ("2", "3", "2")
    ]
    assert (core.term, core.vote) == (3, "")
    assert all(ready.hard_state is None for ready in done.readies)


@pytest.mark.parametrize("kind", [Kind.VOTE, Kind.PRE_VOTE])
def test_9_6_a_peer_that_hears_a_leader_grants_no_vote(kind: int) -> None:
    """Servers do not grant their votes ... if they have received a heartbeat from a valid leader:
    until an election time has passed; the term in the request does not count either.
    """
    core = follower(term=1)
    ticks(core, ELECTION - 1)
    core.step(Message(kind, "3", "1", 9, 5, 5))
    assert drive(core).messages == []
    assert core.term == 1
    lead = leader(raft())
    ticks(lead, ELECTION - 1)
    lead.step(Message(kind, "3", "1", 9, 5, 5))
    assert (lead.role, lead.term) == (Role.LEADER, 1)


def test_9_6_a_pre_vote_that_is_refused_by_a_majority_is_given_up() -> None:
    """And a refusal from a higher term brings that term."""
    core = raft()
    ticks(core, ELECTION)
    drive(core)
    core.step(Message(Kind.PRE_VOTE_REPLY, "2", "1", 0, reject=True))
    assert core.role is Role.PRE_CANDIDATE
    core.step(Message(Kind.PRE_VOTE_REPLY, "3", "1", 0, reject=True))
    assert (core.role, core.term) == (Role.FOLLOWER, 0)
    ticks(core, ELECTION)
    drive(core)
    core.step(Message(Kind.PRE_VOTE_REPLY, "2", "1", 6, reject=True))
    assert (core.role, core.term) == (Role.FOLLOWER, 6)


def test_9_6_a_leader_without_a_quorum_steps_down() -> None:
    """6.2: a leader steps down if an election timeout elapses without a successful round of
    heartbeats to a majority of its cluster; with one it stays.
    """
    for answering, role in (("", Role.FOLLOWER), ("2", Role.FOLLOWER), ("23", Role.LEADER), ("67", Role.FOLLOWER)):
        core = established(voters="12345", learners="67")
        for _ in range(2 * ELECTION):
            core.tick()
            for peer in answering:
                core.step(Message(Kind.HEARTBEAT_REPLY, peer, "1", 1))
            drive(core)
        assert core.role is role, answering


def test_9_6_a_partitioned_leader_is_replaced_and_its_writes_are_discarded() -> None:
    """What it took meanwhile was never committed; afterwards all logs are the new leader's."""
    net = Network.of(3)
    old = net.elect("1")
    net.isolate("1")
    old.propose([b"never acknowledged"])
    net.settle()
    net.tick(3 * ELECTION)
    [new] = net.leaders
    assert new != "1"
    assert old.role is not Role.LEADER
    net.cores[new].propose([b"acknowledged"])
    net.settle()
    net.heal()
    net.tick(3)
    assert net.commands("1") == net.commands("2") == net.commands("3") == [b"acknowledged"]
