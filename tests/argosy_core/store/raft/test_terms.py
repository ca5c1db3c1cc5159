"""Terms: section 5.1 of the Raft paper."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import HardState, Kind, Message, Role

from .cores import ELECTION, candidate, drive, entry, follower, leader, log_terms, persist, raft, ticks

ROLES = {
    "follower": lambda: follower(term=2),
    "candidate": lambda: candidate(raft(term=1)),
    "leader": lambda: leader(raft(term=1)),
}


@pytest.mark.parametrize("role", ROLES)
def test_5_1_a_higher_term_makes_a_follower(role: str) -> None:
    """If one server's current term is smaller than the other's, then it updates its current term
    to the larger value. If a candidate or leader discovers that its term is out of date, it
    immediately reverts to follower state.
    """
    core = ROLES[role]()
    core.step(Message(Kind.APPEND, "2", "1", 5))
    assert (core.role, core.term, core.leader, core.vote) == (Role.FOLLOWER, 5, "2", "")


@pytest.mark.parametrize("role", ROLES)
def test_5_1_a_stale_term_is_rejected(role: str) -> None:
    """If a server receives a request with a stale term number, it rejects the request.

    Nothing changes, and a deposed leader is told the term it has missed.
    """
    core = ROLES[role]()
    before = (core.role, core.term, core.vote, core.leader, log_terms(core))
    assert core.term == 2
    drive(core)
    for kind in (Kind.APPEND, Kind.HEARTBEAT, Kind.VOTE, Kind.APPEND_REPLY, Kind.TIMEOUT_NOW, Kind.VOTE_REPLY):
        core.step(Message(kind, "3", "1", 1, entries=(entry(1),), index=0))
        reply = drive(core).messages
        assert [(m.kind, m.term, m.reject) for m in reply] == (
            [(Kind.APPEND_REPLY, 2, True)] if kind in (Kind.APPEND, Kind.HEARTBEAT) else []
        )
    assert (core.role, core.term, core.vote, core.leader, log_terms(core)) == before


def test_5_1_term_and_vote_are_on_disk_before_they_are_promised() -> None:
    """Figure 3.1: persistent state is updated on stable storage before responding to RPCs."""
    core = raft()
    core.step(Message(Kind.VOTE, "2", "1", 3))
    done = drive(core, sync=False)
    assert done.messages == []
    [ready] = done.readies
    assert ready.hard_state == HardState(3, "2")
    assert [m.kind for m in ready.after_sync] == [Kind.VOTE_REPLY]


def test_5_1_a_candidates_own_vote_counts_only_when_it_is_on_disk() -> None:
    """It neither counts for itself nor asks others before its term and vote are written."""
    for voters in ("1", "123"):
        core = raft(voters=voters)
        ticks(core, 2 * ELECTION)
        for peer in voters[1:]:
            core.step(Message(Kind.PRE_VOTE_REPLY, peer, "1", 1))
        done = drive(core, sync=False)
        assert core.role is Role.CANDIDATE
        assert done.kinds(Kind.VOTE) == []
        persist(core, done.readies[-1], done)
        assert len(done.kinds(Kind.VOTE)) == len(voters) - 1
        assert core.role is (Role.LEADER if voters == "1" else Role.CANDIDATE)
