"""Leadership transfer: section 3.10 of Ongaro's dissertation."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import Kind, Message, ProposalDroppedError, Role

from .cores import ELECTION, Network, ack, drive, entry, leader, raft


def test_3_10_leadership_goes_to_a_peer_that_is_up_to_date() -> None:
    """The prior leader sends a TimeoutNow request: the target campaigns at once, in the next term,
    although everybody hears the old leader.
    """
    net = Network.of(3)
    lead = net.elect("1")
    lead.propose([b"a"])
    net.settle()
    term = lead.term
    lead.transfer("3")
    net.settle()
    assert net.leaders == ["3"]
    assert net.cores["3"].term == term + 1
    assert lead.leader == "3"


def test_3_10_a_target_that_lags_is_caught_up_first() -> None:
    """The prior leader fully updates the target server's log to match its own log."""
    net = Network.of(3)
    lead = net.elect("1")
    net.isolate("3")
    lead.propose([b"a", b"b"])
    net.settle()
    net.heal()
    lead.transfer("3")
    net.tick(2, "1")
    assert net.leaders == ["3"]
    assert net.cores["3"].log.entries_from(2, 1000)[:2] == (entry(1, b"a"), entry(1, b"b"))


def test_3_10_a_transfer_blocks_proposals_until_it_times_out() -> None:
    """The prior leader stops accepting new client requests; if leadership transfer does not
    complete after about an election timeout, the prior leader aborts the transfer.
    """
    core = leader(raft())
    ack(core, "2", "3")
    drive(core)
    core.transfer("2")
    assert [m.to for m in drive(core).kinds(Kind.TIMEOUT_NOW)] == ["2"]
    with pytest.raises(ProposalDroppedError, match="being transferred"):
        core.propose([b"a"])
    for _ in range(ELECTION):
        core.tick()
        for peer in "23":
            core.step(Message(Kind.HEARTBEAT_REPLY, peer, "1", core.term))
    assert core.role is Role.LEADER
    assert core.propose([b"a"]) == 2


@pytest.mark.parametrize("target", ["1", "4", "9", ""], ids=["itself", "a learner", "a stranger", "nobody"])
def test_3_10_leadership_is_transferred_only_to_another_voter(target: str) -> None:
    """Any other target is ignored, and blocks no proposals."""
    core = leader(raft(learners="4"))
    core.transfer(target)
    assert drive(core).kinds(Kind.TIMEOUT_NOW) == []
    assert core.propose([b"a"]) == 2
