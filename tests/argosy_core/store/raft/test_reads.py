"""Linearizable reads: section 6.4 of Ongaro's dissertation."""

from __future__ import annotations

import pytest

from argosy_core.store.raft import Config, Kind, Message, NotLeaderError, Progress, Raft, Role, Settings

from .cores import Network, ack, drive, established, leader, raft, ticks


def beat_replies(core: Raft, messages: list[Message], *peers: str) -> None:
    """Some followers answer heartbeats."""
    for m in messages:
        if m.kind == Kind.HEARTBEAT and m.to in peers:
            core.step(Message(Kind.HEARTBEAT_REPLY, m.to, core.id, core.term, context=m.context))


def test_6_4_a_read_waits_for_a_round_of_heartbeats() -> None:
    """The leader issues a new round of heartbeats and waits for their acknowledgments from a majority
    of the cluster, so it was still the leader when the read began.
    """
    core = established()
    core.read(7)
    beats = drive(core)
    assert beats.reads == []
    assert {m.to for m in beats.kinds(Kind.HEARTBEAT)} == {"2", "3"}
    beat_replies(core, beats.messages, "3")
    assert drive(core).reads == [(7, core.log.commit)]


def test_6_4_acknowledgements_from_before_the_read_do_not_count() -> None:
    """Only answers to heartbeats of this round prove anything."""
    core = established()
    ticks(core, 1)
    old = drive(core).messages
    core.read(7)
    fresh = drive(core).messages
    beat_replies(core, old, "2", "3")
    assert drive(core).reads == []
    core.read(8)
    beat_replies(core, fresh, "2")
    assert drive(core).reads == [(7, 1)], "8 came after that round had begun"


def test_6_4_a_late_acknowledgement_of_an_earlier_round_does_not_count() -> None:
    """It proves that this was the leader then, not now."""
    core = established()
    core.read(1)
    first = drive(core).messages
    beat_replies(core, first, "2")
    assert drive(core).reads == [(1, 1)]
    core.read(2)
    drive(core)
    beat_replies(core, first, "3")
    assert drive(core).reads == []


def test_6_4_the_last_quorum_is_asked_first_and_the_others_a_tick_later() -> None:
    """A majority is enough; one that falls silent costs a tick, not the read."""
    core = leader(raft(settings=Settings(heartbeat_ticks=4, election_ticks=20)))
    ack(core, "2", "3")
    core.read(1)
    beat_replies(core, drive(core).messages, "3")
    assert drive(core).reads == [(1, 1)]
    core.read(2)
    beats = drive(core).kinds(Kind.HEARTBEAT)
    assert {m.to for m in beats} == {"3"}
    ticks(core, 1)
    others = drive(core).kinds(Kind.HEARTBEAT)
    assert {m.to for m in others} == {"2"}
    ticks(core, 1)
    assert drive(core).kinds(Kind.HEARTBEAT) == [], "they were all asked"
    beat_replies(core, others, "2")
    assert drive(core).reads == [(2, 1)]
    core.read(3)
    assert {m.to for m in drive(core).kinds(Kind.HEARTBEAT)} == {"2"}, "who was quick this time"


def test_6_4_the_last_quorum_is_not_reused_after_a_membership_change() -> None:
    """After a change of members everybody is asked again."""
    core = established(voters="12345")
    core.read(1)
    beat_replies(core, drive(core).messages, "2", "3")
    assert drive(core).reads == [(1, 1)]
    core.config = Config(frozenset("13456"))
    for peer in "6":
        core.progress[peer] = Progress(1)
    core.read(2)
    assert {m.to for m in drive(core).kinds(Kind.HEARTBEAT)} == set(core.progress)


def test_6_4_the_read_index_is_the_commit_index_when_the_read_began() -> None:
    """The leader saves its current commit index: what is committed during the round is not needed."""
    core = established()
    core.propose([b"a"])
    drive(core)
    core.read(1)
    beats = drive(core).messages
    ack(core, "2", "3")
    assert core.log.commit == 2
    beat_replies(core, beats, "2")
    assert (1, 1) in drive(core).reads


def test_6_4_no_read_before_an_entry_of_this_term_is_committed() -> None:
    """If the leader has not yet marked an entry from its current term committed, it waits until it
    has done so.
    """
    core = leader(raft(terms=[1]))
    core.read(7)
    beats = drive(core)
    ticks(core, 1)
    beats.messages += drive(core).messages
    beat_replies(core, beats.messages, "2", "3")
    assert drive(core).reads == []
    ack(core, "2")
    beats = drive(core)
    beat_replies(core, beats.messages, "2")
    assert drive(core).reads == [(7, 2)]


def test_6_4_one_round_serves_all_reads_that_wait() -> None:
    """A thousand reads during a round cost one more round."""
    core = established()
    core.read(0)
    first = drive(core).messages
    for context in range(1, 1001):
        core.read(context)
    assert drive(core).kinds(Kind.HEARTBEAT) == []
    beat_replies(core, first, "2")
    second = drive(core)
    assert second.reads == [(0, 1)]
    assert len(second.kinds(Kind.HEARTBEAT)) == 1, "one round, of those who are quick"
    beat_replies(core, second.messages, "2")
    assert [context for context, _ in drive(core).reads] == list(range(1, 1001))


def test_6_4_a_round_whose_heartbeats_were_lost_is_finished_by_later_ones() -> None:
    """The context rides on every heartbeat until the round is done."""
    core = established()
    core.read(7)
    drive(core)
    ticks(core, 1)
    beat_replies(core, drive(core).messages, "2")
    assert drive(core).reads == [(7, 1)]


def test_6_4_a_deposed_leader_serves_no_read() -> None:
    """The new leader may have committed more: the old one's round never finishes."""
    net = Network.of(3)
    old = net.elect("1")
    net.isolate("1")
    old.read(7)
    net.settle()
    new = net.elect("2")
    new.propose([b"a"])
    net.settle()
    net.tick(3)
    net.heal()
    net.tick(3)
    assert net.reads["1"] == []
    assert old.role is Role.FOLLOWER
    with pytest.raises(NotLeaderError) as caught:
        old.read(8)
    assert caught.value.leader == "2"


def test_6_4_learners_do_not_confirm_reads_and_a_single_voter_needs_nobody() -> None:
    """The quorum is of voters."""
    core = established(learners="45")
    core.read(7)
    beats = drive(core).messages
    beat_replies(core, beats, "4", "5")
    assert drive(core).reads == []
    beat_replies(core, beats, "2")
    assert drive(core).reads == [(7, 1)]
    alone = established(voters="1")
    alone.read(7)
    assert drive(alone).reads == [(7, 1)]


def test_a_round_ends_when_the_only_peer_that_it_waits_for_is_removed() -> None:
    """No heartbeat is answered afterwards, and all later reads wait behind that round."""
    core = established(voters="12")
    core.propose_config(Config(frozenset("1")))
    drive(core)
    core.read(7)
    assert drive(core).reads == []
    ack(core, "2")
    done = drive(core)
    assert core.config == Config(frozenset("1"))
    core.read(8)
    assert [read for read, _ in done.reads + drive(core).reads] == [7, 8]
