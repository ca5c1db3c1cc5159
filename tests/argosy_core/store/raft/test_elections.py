"""Leader election: section 5.2 of the Raft paper."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import Kind, Message, Role

from .cores import ELECTION, SETTINGS, Network, candidate, drive, follower, leader, raft, ticks


def test_5_2_a_follower_that_hears_nothing_starts_an_election() -> None:
    """It increments its current term and transitions to candidate state. It then votes for itself
    and issues RequestVote RPCs in parallel to each of the other servers.  (After a pre-vote, 9.6.)
    """
    core = raft(voters="12345", terms=[1, 1], term=2)
    ticks(core, ELECTION - 1)
    assert drive(core).messages == []
    core.tick()
    assert {(m.kind, m.to, m.term) for m in drive(core).messages} == {(Kind.PRE_VOTE, p, 3) for p in "2345"}
    for peer in "23":
        core.step(Message(Kind.PRE_VOTE_REPLY, peer, "1", 3))
    assert (core.role, core.term, core.vote) == (Role.CANDIDATE, 3, "1")
    requests = drive(core).messages
    assert {m.to for m in requests} == set("2345")
    assert {(m.kind, m.term, m.index, m.log_term) for m in requests} == {(Kind.VOTE, 3, 2, 1)}


def test_5_2_heartbeats_prevent_elections() -> None:
    """A server remains in follower state as long as it receives valid RPCs from a leader."""
    core = follower()
    for _ in range(5):
        ticks(core, ELECTION - 1)
        core.step(Message(Kind.HEARTBEAT, "2", "1", 1))
    drive(core)
    assert core.role is Role.FOLLOWER


def test_5_2_election_timeouts_are_random_between_one_and_two_times_the_setting() -> None:
    """Election timeouts are chosen randomly from a fixed interval, anew for each election."""
    draws = iter(range(ELECTION))
    core = raft(draw=lambda n: next(draws))
    waited = []
    for _ in range(ELECTION - 1):
        count = 0
        while not drive(core).kinds(Kind.PRE_VOTE):
            core.tick()
            count += 1
        waited.append(count)
    assert waited == [ELECTION + n for n in range(ELECTION - 1)]


ELECTIONS = [
    (1, {}, Role.LEADER),
    (3, {"2": True}, Role.LEADER),
    (3, {"2": True, "3": False}, Role.LEADER),
    (5, {"2": True, "3": True}, Role.LEADER),
    (5, {"2": True, "3": True, "4": False, "5": False}, Role.LEADER),
    (3, {"2": False, "3": False}, Role.FOLLOWER),
    (5, {"2": False, "3": False, "4": False}, Role.FOLLOWER),
    (3, {}, Role.CANDIDATE),
    (5, {"2": True}, Role.CANDIDATE),
    (5, {"2": False, "3": False}, Role.CANDIDATE),
    (4, {"2": True}, Role.CANDIDATE),
    (4, {"2": True, "3": True}, Role.LEADER),
]


@pytest.mark.parametrize(("size", "votes", "role"), ELECTIONS)
def test_5_2_a_candidate_wins_with_the_votes_of_a_majority(size: int, votes: dict[str, bool], role: Role) -> None:
    """A candidate wins an election if it receives votes from a majority of the servers in the full
    cluster for the same term.  A vote is counted once, however often it comes.
    """
    core = candidate(raft(voters=[str(n) for n in range(1, size + 1)]))
    drive(core)
    for peer, granted in votes.items():
        for _ in range(3):
            core.step(Message(Kind.VOTE_REPLY, peer, "1", core.term, reject=not granted))
    assert core.role is role


def test_5_2_votes_of_others_and_of_other_terms_do_not_count() -> None:
    """Only voters, and only for this term."""
    core = candidate(raft(voters="12345", learners="67"))
    drive(core)
    for peer in "6789":
        core.step(Message(Kind.VOTE_REPLY, peer, "1", core.term))
    for peer in "2345":
        core.step(Message(Kind.VOTE_REPLY, peer, "1", core.term - 1))
        core.step(Message(Kind.PRE_VOTE_REPLY, peer, "1", core.term))
    assert core.role is Role.CANDIDATE


@pytest.mark.parametrize(
    ("vote", "asker", "granted"),
    [("", "2", True), ("", "3", True), ("2", "2", True), ("3", "3", True), ("2", "3", False), ("3", "2", False)],
)
def test_5_2_a_server_votes_once_in_a_term(vote: str, asker: str, granted: bool) -> None:
    """Each server will vote for at most one candidate in a given term, on a first-come-first-served
    basis, also after a restart.
    """
    core = raft(term=1, vote=vote)
    core.step(Message(Kind.VOTE, asker, "1", 1))
    reply = drive(core).one
    assert (reply.kind, reply.to, reply.term, reply.reject) == (Kind.VOTE_REPLY, asker, 1, not granted)
    assert core.vote == (asker if granted else vote)


@pytest.mark.parametrize("kind", [Kind.APPEND, Kind.HEARTBEAT])
@pytest.mark.parametrize("ahead", [0, 1])
def test_5_2_a_candidate_recognises_a_legitimate_leader(kind: int, ahead: int) -> None:
    """If the leader's term is at least as large as the candidate's current term, then the candidate
    recognizes the leader as legitimate and returns to follower state.
    """
    core = candidate(raft())
    drive(core)
    core.step(Message(kind, "2", "1", core.term + ahead))
    assert (core.role, core.leader) == (Role.FOLLOWER, "2")


def test_5_2_a_split_vote_is_followed_by_another_election() -> None:
    """Each candidate will time out and start a new election by incrementing its term."""
    core = candidate(raft())
    drive(core)
    first = core.term
    candidate(core)
    assert core.term == first + 1
    assert {m.kind for m in drive(core).messages} == {Kind.VOTE}


def test_5_2_a_leader_sends_heartbeats_to_everyone() -> None:
    """It then sends heartbeat messages to all of the other servers to establish its authority."""
    core = leader(raft(voters="123", learners="4"))
    for _ in range(3):
        ticks(core, SETTINGS.heartbeat_ticks)
        beats = drive(core).kinds(Kind.HEARTBEAT)
        assert sorted(m.to for m in beats) == ["2", "3", "4"]


def test_5_2_at_most_one_leader_in_a_term() -> None:
    """Election safety, with every peer campaigning at once, again and again."""
    net = Network.of(5)
    seen: dict[int, set[str]] = {}
    for round_ in range(60):
        net.tick()
        if round_ % 15 == 14:
            net.isolate(str(round_ // 15 + 1))
        for name in net.leaders:
            seen.setdefault(net.cores[name].term, set()).add(name)
    assert seen
    assert all(len(names) == 1 for names in seen.values())
