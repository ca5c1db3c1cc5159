"""Flow control, with the states of etcd-io/raft: probe, replicate and snapshot."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import IDLE, Config, HardState, Kind, Message, ProposalDroppedError, Raft, Settings
from argosy_core.store.raftlog import RaftLog

from .cores import SETTINGS, Network, ack, candidate, drive, entry, established, follower, leader, raft


def appends(core: Raft, peer: str) -> list[Message]:
    """Drive, and give the append messages with entries to one peer."""
    return [m for m in drive(core).kinds(Kind.APPEND) if m.to == peer and m.entries]


def test_flow_a_new_leader_probes_each_follower_with_one_message() -> None:
    """Until a follower has answered nothing more is sent to it, whatever is proposed."""
    core = candidate(raft())
    drive(core)
    core.step(Message(Kind.VOTE_REPLY, "2", "1", core.term))
    assert len(appends(core, "2")) == 1
    for _ in range(5):
        core.propose([b"a"])
        assert appends(core, "2") == []
    ack(core, "2", index=1)
    [rest] = appends(core, "2")
    assert (rest.index, len(rest.entries)) == (1, 5)


def test_flow_appends_are_pipelined_up_to_the_limit() -> None:
    """Several in flight without waiting, then none; each acknowledgement makes room for one."""
    limited = Settings(heartbeat_ticks=1, election_ticks=10, inflight_appends_max=3)
    core = established(settings=limited)
    sent = []
    for number in range(6):
        core.propose([b"%d" % number])
        sent += appends(core, "2")
    assert [m.index for m in sent] == [1, 2, 3]
    ack(core, "2", index=2)
    assert [(m.index, len(m.entries)) for m in appends(core, "2")] == [(4, 3)]
    ack(core, "2", index=7)
    core.propose([b"more"])
    assert [m.index for m in appends(core, "2")] == [7]


def test_flow_messages_are_bounded_in_bytes() -> None:
    """A large backlog goes in pieces; one entry larger than a piece goes alone."""
    limited = Settings(heartbeat_ticks=1, election_ticks=10, append_bytes_max=100, inflight_appends_max=50)
    core = established(settings=limited)
    core.propose([b"x" * size for size in (40, 40, 40, 500, 10, 10)])
    sent = appends(core, "2")
    assert [[len(data) for _, _, data in m.entries] for m in sent] == [[40, 40], [40], [500], [10, 10]]


def test_flow_a_rejection_resumes_probing_at_the_right_index() -> None:
    """A gap in the pipeline: one message from where the logs agree, then on at full speed."""
    core = established()
    for number in range(2):
        core.propose([b"%d" % number])
    drive(core)
    core.step(Message(Kind.APPEND_REPLY, "2", "1", 1, index=2, reject=True, hint=1, log_term=1))
    [probe] = appends(core, "2")
    assert (probe.index, len(probe.entries)) == (1, 2)
    core.propose([b"2"])
    assert appends(core, "2") == []
    ack(core, "2", index=3)
    assert [m.index for m in appends(core, "2")] == [3]


def test_flow_a_stale_rejection_is_ignored() -> None:
    """It refers to entries that have been acknowledged since."""
    core = established()
    core.propose([b"a"])
    drive(core)
    ack(core, "2", index=2)
    core.step(Message(Kind.APPEND_REPLY, "2", "1", 1, index=1, reject=True, hint=0))
    assert appends(core, "2") == []
    assert (core.progress["2"].match, core.progress["2"].state) == (2, "replicate")


def test_flow_lost_appends_are_sent_again_after_a_heartbeat() -> None:
    """All messages in flight are lost: heartbeats find the gap and it is closed."""
    net = Network.of(3)
    lead = net.elect("1")
    net.lose = lambda m: m.kind == Kind.APPEND and m.to == "3"
    for number in range(10):
        lead.propose([b"%d" % number])
        net.settle()
    net.heal()
    net.tick(4, "1")
    assert net.commands("3") == [b"%d" % number for number in range(10)]


def test_flow_late_replies_to_heartbeats_repeat_no_entries() -> None:
    """An overloaded leader reads replies that are older than its appends."""
    core = established(settings=Settings(heartbeat_ticks=1, election_ticks=10, append_bytes_max=1))
    core.propose([b"a", b"b", b"c"])
    assert [m.index for m in appends(core, "2")] == [1, 2]
    for _ in range(5):
        core.tick()
        core.step(Message(Kind.HEARTBEAT_REPLY, "2", "1", core.term, index=1))
        assert appends(core, "2") == []
    ack(core, "2", index=3)
    assert [m.index for m in appends(core, "2")] == [3]


def test_flow_a_commit_reaches_followers_without_waiting_for_a_heartbeat() -> None:
    """A client of a follower waits for the follower to apply: the news must not wait for a tick."""
    net = Network.of(3)
    lead = net.elect("1")
    net.tick(1)
    lead.propose([b"a"])
    net.settle()
    assert net.commands("1") == [b"a"]
    assert net.commands("2") == [b"a"]


def test_flow_uncommitted_bytes_are_bounded() -> None:
    """Proposals beyond the limit are dropped with its name; one is always accepted; commits free capacity."""
    limited = Settings(heartbeat_ticks=1, election_ticks=10, uncommitted_bytes_max=100)
    core = established(settings=limited)
    assert core.propose([b"x" * 500]) == 2
    with pytest.raises(ProposalDroppedError, match="uncommitted_bytes_max: 100"):
        core.propose([b"y"])
    assert core.log.last_index == 2
    drive(core)
    ack(core, "2")
    assert core.propose([b"y"]) == 3


def test_flow_committed_entries_are_handed_out_in_pieces() -> None:
    """A long catch-up is not applied in one batch, and nothing is handed out twice."""
    limited = Settings(heartbeat_ticks=1, election_ticks=10, apply_bytes_max=100)
    core = follower(settings=limited)
    entries = tuple(entry(1, b"x" * 40) for _ in range(7))
    core.step(Message(Kind.APPEND, "2", "1", 1, 0, 0, 7, entries))
    done = drive(core)
    assert [index for index, _ in done.applied] == list(range(1, 8))
    assert max(len(ready.committed) for ready in done.readies) == 2


def snapshotted() -> Raft:
    """A leader whose log begins after index 5."""
    log = RaftLog(5, 1, [entry(1)])
    core = Raft("1", Config(frozenset("123")), log, HardState(1, ""), lambda n: 0, SETTINGS)
    leader(core)
    ack(core, "2")
    drive(core)
    return core


def test_flow_a_follower_behind_the_log_gets_a_snapshot() -> None:
    """Once; meanwhile nothing else is sent to it; afterwards it continues after the snapshot."""
    core = snapshotted()
    core.step(Message(Kind.APPEND_REPLY, "3", "1", core.term, index=6, reject=True, hint=2, log_term=0))
    assert drive(core).snapshots == ["3"]
    core.propose([b"a"])
    core.step(Message(Kind.HEARTBEAT_REPLY, "3", "1", core.term))
    done = drive(core)
    assert done.snapshots == []
    assert [m for m in done.kinds(Kind.APPEND) if m.to == "3"] == []
    core.snapshot_sent("3", 6, ok=True)
    [m] = appends(core, "3")
    assert m.index == 6


def test_flow_the_end_of_an_older_snapshot_does_not_go_back_before_acknowledged_entries() -> None:
    """The log was compacted again during the transfer, and a late acknowledgement has arrived."""
    core = snapshotted()
    core.step(Message(Kind.APPEND_REPLY, "3", "1", core.term, index=6, reject=True, hint=0, log_term=0))
    core.step(Message(Kind.APPEND_REPLY, "3", "1", core.term, index=4))
    core.snapshot_sent("3", 2, ok=True)
    assert core.broken_invariant() == ""


def test_flow_a_snapshot_that_failed_is_tried_again_after_a_heartbeat() -> None:
    """It is retried, but not immediately."""
    core = snapshotted()
    core.step(Message(Kind.APPEND_REPLY, "3", "1", core.term, index=6, reject=True, hint=0, log_term=0))
    drive(core)
    core.snapshot_sent("3", 6, ok=False)
    assert drive(core).snapshots == []
    core.step(Message(Kind.HEARTBEAT_REPLY, "3", "1", core.term))
    assert drive(core).snapshots == ["3"]


def test_flow_a_restored_peer_continues_after_its_snapshot() -> None:
    """It acknowledges the snapshot's index and applies nothing that is in it."""
    core = follower(term=3, terms=[1, 1])
    core.restored(10, 3, Config(frozenset("123")), "2")
    [reply] = drive(core).messages
    assert (reply.kind, reply.to, reply.index) == (Kind.APPEND_REPLY, "2", 10)
    core.step(Message(Kind.APPEND, "2", "1", 3, 10, 3, 11, (entry(3, b"next"),)))
    assert drive(core).applied == [(11, entry(3, b"next"))]


def test_flow_in_a_batch_an_idle_follower_learns_of_commits_at_its_end() -> None:
    """It gets entries at once, because the quorum needs it.  A follower with clients learns of each commit."""
    core = established()
    before = core.log.commit
    core.step(Message(Kind.APPEND_REPLY, "2", "1", core.term, before, context=IDLE))
    core.begin_batch()
    sent: list[Message] = []
    for _ in range(3):
        index = core.propose([b"a"])
        sent += drive(core).kinds(Kind.APPEND)
        core.step(Message(Kind.APPEND_REPLY, "2", "1", core.term, index, context=IDLE))
        ack(core, "3")
        sent += drive(core).kinds(Kind.APPEND)
    assert [(len(m.entries), m.commit) for m in sent if m.to == "2"] == [(1, before)] * 3
    assert {m.commit for m in sent if m.to == "3"} == set(range(before, before + 4))
    core.end_batch()
    assert [(m.to, m.commit) for m in drive(core).messages] == [("2", before + 3)]
