"""Safety: section 5.4 of the Raft paper."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import Kind, Message
from argosy_core.store.raftlog import EntryKind

from .cores import ack, drive, leader, raft


@pytest.mark.parametrize(
    ("mine", "theirs", "granted"),
    [
        ([1], [1], True),
        ([1], [1, 1], True),
        ([1, 1], [1], False),
        ([1], [2], True),
        ([1], [2, 2], True),
        ([1, 1], [2], True),
        ([2], [1], False),
        ([2], [1, 1], False),
        ([2, 2], [1], False),
        ([], [], True),
        ([1, 3], [1, 2, 2, 2, 2], False),
    ],
)
def test_5_4_1_a_vote_goes_only_to_a_log_that_is_as_up_to_date(
    mine: list[int], theirs: list[int], granted: bool
) -> None:
    """If the logs have last entries with different terms, then the log with the later term is more
    up-to-date. If the logs end with the same term, then whichever log is longer.  For the
    pre-vote the same.
    """
    for kind in (Kind.VOTE, Kind.PRE_VOTE):
        core = raft(terms=mine, term=3)
        core.step(Message(kind, "2", "1", 4, len(theirs), theirs[-1] if theirs else 0))
        reply = drive(core).one
        assert reply.kind == kind + 1
        assert reply.reject is not granted


def test_5_4_2_entries_of_earlier_terms_are_not_committed_by_counting() -> None:
    """Raft never commits log entries from previous terms by counting replicas. Only log entries from
    the leader's current term are committed by counting replicas.  (Figure 3.7, 8 in the paper.)
    """
    core = raft(voters="12345", terms=[1, 2], term=3)
    core = leader(core)
    assert core.term == 4
    ack(core, "2", "3", index=2)
    assert core.log.commit == 0, "entry 2 is on a majority and may still be overwritten"
    ack(core, "2", "3", index=3)
    assert core.log.commit == 3, "with an entry of the leader's own term, all before it"


def test_5_4_2_a_new_leader_commits_an_entry_of_its_own_at_once() -> None:
    """The leader ... needs to commit an entry from its term (6.4): a blank one, without a client."""
    core = leader(raft(terms=[1, 1]))
    assert core.log.entries_from(3, 1000) == ((2, EntryKind.EMPTY, b""),)
    ack(core, "3")
    assert core.log.commit == 3
