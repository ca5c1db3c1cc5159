"""Membership changes: chapter 4 of Ongaro's dissertation."""

from __future__ import annotations

import pytest

from argosy_core.store.codec import decode, encode
from argosy_core.store.raft import (
    Config,
    HardState,
    Kind,
    Message,
    NotLeaderError,
    ProposalDroppedError,
    Raft,
    Role,
    Settings,
)
from argosy_core.store.raftlog import Entry, EntryKind, RaftLog

from .cores import ELECTION, SETTINGS, Network, ack, candidate, drive, entry, follower, leader, log_terms, raft, ticks


def change(net: Network, lead: Raft, config: Config) -> None:
    """Propose a configuration and let it commit."""
    lead.propose_config(config)
    net.settle()
    net.tick(2, lead.id)


def config_entry(term: int, config: Config) -> Entry:
    """An entry that changes the members."""
    return (term, EntryKind.CONFIG, encode(config.dump()))


def test_4_1_the_latest_configuration_in_the_log_is_in_force() -> None:
    """Committed or not: a server uses it from the moment it is in its log."""
    wide = Config(frozenset("12345"))
    core = follower(terms=[1])
    core.step(Message(Kind.APPEND, "2", "1", 1, 1, 1, entries=(config_entry(1, wide), entry(1))))
    assert core.log.commit == 0
    assert core.config == wide
    candidate(core)
    drive(core)
    core.step(Message(Kind.VOTE_REPLY, "2", "1", core.term))
    assert not core.progress, "two of five are no majority"
    core.step(Message(Kind.VOTE_REPLY, "5", "1", core.term))
    assert core.role is Role.LEADER


def test_4_1_a_configuration_that_is_truncated_from_the_log_is_no_longer_in_force() -> None:
    """The server falls back to the one before it, of the log or of the snapshot."""
    one, two, three = Config(frozenset("123")), Config(frozenset("1234")), Config(frozenset("12345"))
    core = follower(term=1)
    core.step(Message(Kind.APPEND, "2", "1", 1, entries=(config_entry(1, two), entry(1), config_entry(1, three))))
    assert core.config == three
    core.step(Message(Kind.APPEND, "3", "1", 2, 2, 1, entries=(entry(2),)))
    assert (log_terms(core), core.config) == ([1, 1, 2], two)
    core.step(Message(Kind.APPEND, "3", "1", 3, 0, 0, entries=(entry(3),)))
    assert (log_terms(core), core.config) == ([3], one)


def test_4_1_a_restarted_server_uses_the_configuration_in_its_log() -> None:
    """Not the one of its snapshot, which may be from before many changes."""
    now = Config(frozenset("145"))
    log = RaftLog(7, 1, [entry(1), config_entry(1, now), entry(1)])
    core = Raft("1", Config(frozenset("123")), log, HardState(1, ""), lambda n: 0, SETTINGS)
    assert core.config == now
    candidate(core)
    assert {m.to for m in drive(core).kinds(Kind.VOTE)} == {"4", "5"}


def test_4_1_a_snapshot_carries_the_configuration_of_its_index() -> None:
    """Not one that is in the log above it and may be cut yet; also after entries were compacted."""
    configs = [Config(frozenset("123")), Config(frozenset("1234")), Config(frozenset("12345"))]
    core = follower(term=1)
    entries = (entry(1), config_entry(1, configs[1]), entry(1), config_entry(1, configs[2]), entry(1))
    core.step(Message(Kind.APPEND, "2", "1", 1, 0, 0, 3, entries))
    drive(core)
    assert core.config == configs[2]
    assert [core.config_at(index) for index in range(6)] == [
        configs[0],
        configs[0],
        configs[1],
        configs[1],
        configs[2],
        configs[2],
    ]
    core.log.compact(3, 1)
    assert [core.config_at(index) for index in (3, 4)] == configs[1:]


def test_4_1_an_installed_snapshot_brings_its_configuration() -> None:
    """A later one in the log stays in force if the log continues from the snapshot, and only then."""
    own, sent = Config(frozenset("1234")), Config(frozenset("12345"))
    core = follower(terms=[1, 1, 1], term=1)
    core.step(Message(Kind.APPEND, "2", "1", 1, 3, 1, entries=(config_entry(1, own),)))
    drive(core)
    core.restored(2, 1, sent, "2")
    assert core.config == own
    core.restored(9, 1, sent, "2")
    assert core.config == sent
    assert core.config_at(9) == sent


def test_4_2_1_a_learner_gets_the_log_and_has_no_vote() -> None:
    """New servers ... as non-voting members: replicated to, not counted, never campaigning."""
    net = Network.of(3)
    lead = net.elect("1")
    learner = raft("4", [])
    net.cores["4"] = learner
    net.applied["4"], net.reads["4"] = [], []
    change(net, lead, Config(frozenset("123"), frozenset("4")))
    lead.propose([b"a"])
    net.settle()
    net.tick(1, "1")
    assert net.commands("4") == [b"a"]
    net.isolate("2")
    net.isolate("3")
    lead.propose([b"b"])
    net.settle()
    assert net.commands("1") == [b"a"], "leader and learner are no majority of three"
    ticks(learner, 10 * ELECTION)
    assert drive(learner).messages == []


def test_4_2_2_a_leader_that_is_removed_steps_down_once_it_is_committed() -> None:
    """A leader that is removed from the configuration steps down once the Cnew entry is committed.

    Until then it leads, and does not count itself.
    """
    net = Network.of(3)
    lead = net.elect("1")
    change(net, lead, Config(frozenset("23")))
    assert lead.role is Role.FOLLOWER
    assert lead.config == Config(frozenset("23"))
    ticks(lead, 10 * ELECTION)
    assert drive(lead).messages == [], "it does not disturb those that are left"
    net.elect("2")
    assert net.leaders == ["2"]


def test_4_3_a_change_of_voters_goes_through_a_joint_configuration() -> None:
    """The cluster first switches to a transitional configuration: Cold,new, then Cnew, by itself."""
    net = Network.of(3)
    for name in "45":
        net.cores[name] = raft(name, [])
        net.applied[name], net.reads[name] = [], []
    lead = net.elect("1")
    change(net, lead, Config(frozenset("145"), info=(("4", ("four", "a", "b")),)))
    seen = [Config.load(decode(data)) for _, (_, kind, data) in net.applied["1"] if kind == EntryKind.CONFIG]
    info = (("4", ("four", "a", "b")),)
    assert seen == [Config(frozenset("145"), outgoing=frozenset("123"), info=info), Config(frozenset("145"), info=info)]
    assert all(net.cores[name].config == seen[1] for name in "145")
    assert not lead.progress.keys() & set("23")


JOINT: list[tuple[str, bool]] = [
    ("2", False),
    ("23", False),
    ("4", False),
    ("45", False),
    ("24", False),
    ("1245", True),
    ("234", False),
    ("2345", True),
    ("2346", True),
    ("2356", True),
    ("3456", True),
    ("2456", True),
    ("456", False),
]


@pytest.mark.parametrize(("acks", "enough"), JOINT)
def test_4_3_joint_decisions_need_both_majorities(acks: str, enough: bool) -> None:
    """Agreement (for elections and entry commitment) requires majorities from both the old and new
    configurations.  Here {1,2,3} and {4,5,6}, the leader is 1.
    """
    voters, outgoing = "456", "123"
    assert Config(frozenset(voters), outgoing=frozenset(outgoing)).has_quorum({"1", *acks}) is enough
    core = leader(raft(voters=voters, outgoing=outgoing))
    drive(core)
    ack(core, *(peer for peer in acks if peer != "1"))
    assert (core.log.commit == 1) is enough
    stands = candidate(raft(voters=voters, outgoing=outgoing))
    drive(stands)
    for peer in acks:
        stands.step(Message(Kind.VOTE_REPLY, peer, "1", stands.term))
    assert (stands.role is Role.LEADER) is enough


def test_4_3_one_change_at_a_time() -> None:
    """A second change is refused until the first is through; so is one without voters, or elsewhere."""
    net = Network.of(3)
    lead = net.elect("1")
    lead.propose_config(Config(frozenset("12")))
    with pytest.raises(ProposalDroppedError, match="another membership change is under way"):
        lead.propose_config(Config(frozenset("13")))
    net.settle()
    net.tick(2, "1")
    with pytest.raises(ProposalDroppedError, match="at least one voter"):
        lead.propose_config(Config(frozenset()))
    with pytest.raises(NotLeaderError):
        net.cores["2"].propose_config(Config(frozenset("12")))
    change(net, lead, Config(frozenset("123")))
    assert lead.config == Config(frozenset("123"))


def test_4_3_a_new_leader_finishes_the_change() -> None:
    """The leader crashes in the joint configuration: the next one leaves it."""
    net = Network.of(3)
    net.cores["4"] = raft("4", [])
    net.applied["4"], net.reads["4"] = [], []
    lead = net.elect("1")
    lead.propose_config(Config(frozenset("234")))
    joint = lead.log.last_index
    net.lose = lambda m: m.kind == Kind.APPEND and len(m.entries) > 0 and m.index >= joint
    net.settle()
    net.tick(1, "1")
    assert net.cores["2"].config.outgoing == frozenset("123"), "joint there too, and no further"
    net.heal()
    net.isolate("1")
    net.elect("2")
    net.tick(3)
    assert all(net.cores[name].config == Config(frozenset("234")) for name in "234")


def test_4_3_leaving_a_joint_configuration_is_never_refused_by_the_uncommitted_limit() -> None:
    """The limit on uncommitted bytes is for clients; the second half of a change must get through."""
    small = Settings(heartbeat_ticks=1, election_ticks=10, uncommitted_bytes_max=100)
    core = leader(raft(voters="12", outgoing="123", settings=small))
    core.propose([b"x" * 500])
    drive(core)
    ack(core, "2", "3", index=1)
    drive(core)
    ack(core, "2", "3")
    drive(core)
    assert core.config == Config(frozenset("12"))


def test_4_3_replacing_a_voter_is_one_step() -> None:
    """Remove 3 and add 4 at once: never a configuration of two or four."""
    net = Network.of(3)
    net.cores["4"] = raft("4", [])
    net.applied["4"], net.reads["4"] = [], []
    lead = net.elect("1")
    change(net, lead, Config(frozenset("124")))
    assert lead.config.voters == frozenset("124")
    net.isolate("2")
    lead.propose([b"a"])
    net.settle()
    net.tick(1, "1")
    assert net.commands("1") == net.commands("4") == [b"a"], "4 is a voter: with the leader a majority"


def test_an_old_removal_does_not_depose_a_leader_that_was_added_again() -> None:
    """Both entries are in the log; only the newer one is in force."""
    out, back = Config(frozenset("23")), Config(frozenset("123"))
    log = RaftLog(
        entries=[
            (1, EntryKind.CONFIG, encode(out.dump())),
            (1, EntryKind.CONFIG, encode(back.dump())),
            (1, EntryKind.COMMAND, b"x"),
        ]
    )
    core = Raft("1", back, log, HardState(1, ""), lambda n: 0, SETTINGS)
    leader(core)
    ack(core, "2", "3")
    drive(core)
    assert core.role is Role.LEADER and core.log.applied >= 3
