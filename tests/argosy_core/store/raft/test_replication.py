"""Log replication: section 5.3 of the Raft paper."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from argosy_core.store.raft import Kind, Message

from .cores import Network, ack, drive, entry, follower, leader, log_terms, persist, raft


def test_5_3_a_leader_appends_and_replicates() -> None:
    """The leader appends the command to its log as a new entry, then issues AppendEntries RPCs in
    parallel to each of the other servers, naming the entry before the new ones.
    """
    core = leader(raft(terms=[1, 1]))
    ack(core, "2", "3")
    drive(core)
    assert core.propose([b"a", b"b"]) == 4
    sent = drive(core).kinds(Kind.APPEND)
    assert sorted(m.to for m in sent) == ["2", "3"]
    for m in sent:
        assert (m.index, m.log_term, m.term) == (3, 2, 2)
        assert m.entries == (entry(2, b"a"), entry(2, b"b"))


@pytest.mark.parametrize(
    ("size", "acks", "committed"),
    [
        (1, "", True),
        (3, "", False),
        (3, "2", True),
        (3, "23", True),
        (5, "2", False),
        (5, "23", True),
        (4, "2", False),
        (4, "23", True),
    ],
)
def test_5_3_an_entry_is_committed_when_a_majority_has_it(size: int, acks: str, committed: bool) -> None:
    """A log entry is committed once the leader that created the entry has replicated it on a
    majority of the servers.
    """
    core = leader(raft(voters=[str(n) for n in range(1, size + 1)]))
    core.propose([b"a"])
    drive(core)
    ack(core, *acks)
    assert (core.log.commit == 2) is committed
    applied = drive(core).applied
    assert ([item[2] for _, item in applied] == [b"", b"a"] or (size == 1 and not applied)) is committed


def test_5_3_the_leaders_own_copy_counts_only_when_it_is_on_disk() -> None:
    """It sends before its own sync, and must not count itself before it."""
    core = leader(raft())
    ack(core, "2", "3")
    drive(core)
    core.propose([b"a"])
    done = drive(core, sync=False)
    assert done.kinds(Kind.APPEND)
    ack(core, "2")
    assert core.log.commit == 1
    persist(core, done.readies[-1], done)
    assert core.log.commit == 2


def test_5_3_two_followers_commit_without_the_leaders_disk() -> None:
    """A majority is a majority: a slow disk at the leader holds nothing up, and it promises nothing itself."""
    core = leader(raft())
    ack(core, "2", "3")
    drive(core)
    core.propose([b"a"])
    done = drive(core, sync=False)
    ack(core, "2", "3")
    assert core.log.commit == 2
    assert [index for index, _ in drive(core, sync=False).applied] == [2]
    assert core.log.stable == 1
    persist(core, done.readies[-1], done)
    assert (core.log.stable, drive(core).applied) == (2, [])


def test_5_3_an_acknowledgement_is_sent_when_the_entries_are_on_disk() -> None:
    """A follower promises nothing that it could lose."""
    core = follower()
    core.step(Message(Kind.APPEND, "2", "1", 1, 0, 0, entries=(entry(1), entry(1))))
    done = drive(core, sync=False)
    assert done.messages == []
    persist(core, done.readies[-1], done)
    assert [(m.kind, m.index, m.reject) for m in done.messages] == [(Kind.APPEND_REPLY, 2, False)]


def test_5_3_committing_an_entry_commits_all_before_it() -> None:
    """This also commits all preceding entries in the leader's log, including entries created by
    previous leaders.
    """
    core = leader(raft(terms=[1, 2, 2]))
    assert core.log.commit == 0
    ack(core, "2")
    assert [index for index, _ in drive(core).applied] == [1, 2, 3, 4]


@pytest.mark.parametrize("commit", range(5))
def test_5_3_a_follower_applies_what_it_learns_is_committed_in_order(commit: int) -> None:
    """Once a follower learns that a log entry is committed, it applies the entry to its local state
    machine (in log order).  No further than it has entries from this leader.
    """
    core = follower()
    entries = tuple(entry(1, b"%d" % n) for n in range(3))
    core.step(Message(Kind.APPEND, "2", "1", 1, 0, 0, commit, entries))
    applied = drive(core).applied
    assert applied == [(n + 1, entries[n]) for n in range(min(commit, 3))]
    core.step(Message(Kind.HEARTBEAT, "2", "1", 1, commit=3))
    assert [index for index, _ in applied + drive(core).applied] == [1, 2, 3]


def test_5_3_a_heartbeat_commits_no_further_than_the_log() -> None:
    """Its commit index may be beyond what this follower has."""
    core = follower(terms=[1])
    core.step(Message(Kind.HEARTBEAT, "2", "1", 1, commit=9))
    assert core.log.commit == 1


@pytest.mark.parametrize(
    ("index", "term", "accepted"),
    [(0, 0, True), (1, 1, True), (2, 2, True), (1, 2, False), (2, 1, False), (3, 2, False), (9, 3, False)],
)
def test_5_3_the_consistency_check(index: int, term: int, accepted: bool) -> None:
    """If the follower does not find an entry in its log with the same index and term, then it
    refuses the new entries.
    """
    core = follower(term=3, terms=[1, 2])
    core.step(Message(Kind.APPEND, "2", "1", 3, index, term, entries=(entry(3),)))
    reply = drive(core).one
    assert (reply.kind, reply.reject) == (Kind.APPEND_REPLY, not accepted)
    if accepted:
        assert log_terms(core) == [*[1, 2][:index], 3]
        assert reply.index == index + 1
    else:
        assert log_terms(core) == [1, 2]
        assert reply.hint <= min(index, 2)


@pytest.mark.parametrize(
    ("before", "before_term", "terms", "expected"),
    [
        (2, 2, [3], [1, 2, 3]),
        (1, 1, [3, 4], [1, 3, 4]),
        (0, 0, [1], [1, 2, 2]),
        (1, 1, [2, 2], [1, 2, 2]),
        (0, 0, [1, 2, 2, 4], [1, 2, 2, 4]),
        (3, 2, [4], [1, 2, 2, 4]),
        (0, 0, [4], [4]),
    ],
)
def test_5_3_conflicting_entries_are_replaced(
    before: int, before_term: int, terms: list[int], expected: list[int]
) -> None:
    """If an existing entry conflicts with a new one (same index but different terms), delete the
    existing entry and all that follow it.  An older, shorter message deletes nothing.
    """
    core = follower(term=4, terms=[1, 2, 2])
    core.step(Message(Kind.APPEND, "2", "1", 4, before, before_term, entries=tuple(entry(t) for t in terms)))
    drive(core)
    assert log_terms(core) == expected


def test_5_3_a_committed_entry_is_never_replaced() -> None:
    """A stale append below the commit index is answered with the commit index."""
    core = follower(term=2, terms=[1, 1, 1])
    core.step(Message(Kind.HEARTBEAT, "2", "1", 2, commit=3))
    drive(core)
    core.step(Message(Kind.APPEND, "2", "1", 2, 0, 0, entries=(entry(2),)))
    assert (reply := drive(core).one).index == 3
    assert reply.reject is False
    assert log_terms(core) == [1, 1, 1]


FIGURE_7 = {
    "a": [1, 1, 1, 4, 4, 5, 5, 6, 6],
    "b": [1, 1, 1, 4],
    "c": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    "d": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    "e": [1, 1, 1, 4, 4, 4, 4],
    "f": [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
}


@pytest.mark.parametrize("terms", FIGURE_7.values(), ids=FIGURE_7)
def test_5_3_the_leader_repairs_the_log_of_any_follower(terms: list[int]) -> None:
    """Figure 3.6 (7 in the paper): missing entries, additional ones, or both, over several terms."""
    lead = raft("1", terms=[1, 1, 1, 4, 4, 5, 5, 6, 6, 6], term=7)
    behind = raft("2", terms=terms, term=7)
    third = raft("3", terms=[])
    net = Network(lead, behind, third)
    net.elect("1")
    assert log_terms(behind) == log_terms(lead) == log_terms(third) == [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 8]


def test_5_3_one_rejection_per_conflicting_term() -> None:
    """The AppendEntries RPC will be required for each term with conflicting entries, rather than one
    RPC per entry: a thousand of them are repaired in a handful of messages.
    """
    lead = raft("1", terms=[1] * 500 + [5] * 500)
    behind = raft("2", terms=[1] * 500 + [2] * 300 + [3] * 300)
    net = Network(lead, behind, raft("3", terms=[1] * 500 + [5] * 500))
    net.elect("1")
    assert log_terms(behind) == log_terms(lead)
    refusals = [m for m in net.delivered if m.kind == Kind.APPEND_REPLY and m.frm == "2" and m.reject]
    assert 1 <= len(refusals) <= 4


@given(st.lists(st.integers(0, 2), max_size=12), st.lists(st.integers(0, 2), max_size=12), st.integers(0, 12))
@settings(max_examples=150, deadline=None)
def test_5_3_any_two_logs_that_can_exist_are_reconciled(mine: list[int], theirs: list[int], shared: int) -> None:
    """Log matching: whatever a follower had after a common beginning, it ends with the leader's log."""
    base = [1] * min(shared, 12)
    lead_terms, follower_terms = list(base), list(base)
    for out, steps, parity in ((lead_terms, mine, 0), (follower_terms, theirs, 1)):
        term = 1
        for step in steps:  # terms of one kind of number each, so that equal terms mean equal entries
            term = term + step if term > 1 else 2 + parity
            term += (term - parity) % 2
            out.append(term)
    top = max([1, *lead_terms, *follower_terms])
    lead, behind = raft("1", terms=lead_terms, term=top), raft("2", terms=follower_terms, term=top)
    net = Network(lead, behind, raft("3", terms=lead_terms, term=top))
    net.cut = {frozenset("12")}
    net.elect("1")
    net.heal()
    net.tick(3)
    assert log_terms(behind) == log_terms(lead)
    assert behind.log.commit == lead.log.commit


def test_a_follower_gets_the_entries_that_its_clone_has_acknowledged() -> None:
    """A single late reply changes nothing."""
    core = leader(raft(terms=[1, 1]))
    ack(core, "2", "3")
    drive(core)
    short = Message(Kind.HEARTBEAT_REPLY, "2", core.id, core.term, index=2)
    core.step(short)
    assert core.progress["2"].match == 3 and not drive(core).kinds(Kind.APPEND)
    for _ in range(19):
        core.step(short)
    (probe,) = drive(core).kinds(Kind.APPEND)
    core.step(Message(Kind.APPEND_REPLY, "2", core.id, core.term, probe.index, reject=True, hint=2, log_term=1))
    (append,) = drive(core).kinds(Kind.APPEND)
    assert (append.to, append.index, len(append.entries), core.log.commit) == ("2", 2, 1, 3)
