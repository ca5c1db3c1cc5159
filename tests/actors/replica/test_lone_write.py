"""The messages between peers that a write costs: alone, and in a stream."""

from __future__ import annotations

import pytest

from actors.replica.messages import Range
from actors.replica.proposals import BATCH_S
from argosy_core.store.raft import Kind, Message
from transport.codec import decode, unpack

from .peers import Cluster, HeldDisk

slow = pytest.mark.slow("It takes too long for `make test`.")


def _raft_messages(cluster: Cluster) -> list[tuple[str, str, int]]:
    """Records the messages between peers from now on, without heartbeats."""
    seen: list[tuple[str, str, int]] = []

    def observe(name: str) -> None:
        receive = cluster.peer(name)._router.receive

        def received(sender: str, frame: bytes) -> None:
            _, target, packed, *_ = decode(frame)
            message = unpack(packed) if target == "raft" else None
            if isinstance(message, Message) and message.kind not in (Kind.HEARTBEAT, Kind.HEARTBEAT_REPLY):
                seen.append((sender, name, message.kind))
            receive(sender, frame)

        cluster.machines[name].net.listen(received)  # type: ignore[union-attr]

    for name in "abc":
        observe(name)
    return seen


def _write(cluster: Cluster, through: str, value: bytes) -> None:
    answer = cluster.put(through, b"k", value)
    cluster.until(lambda: answer.done, "no answer")
    assert answer.error is None


def test_a_lone_write_takes_one_round_trip_and_two_notices() -> None:
    """Entries and their acknowledgements; then followers learn of the commit, and need not answer."""
    cluster = Cluster("abc")
    leader = cluster.leader()
    cluster.world.run(1.0)
    seen = _raft_messages(cluster)
    for number in range(100):
        _write(cluster, leader, b"%d" % number)
        cluster.world.run(0.02)
        assert all(cluster.value(name) == [b"%d" % number] for name in "abc")
    for follower in set("abc") - {leader}:  # the leader may have entries of its own now and then
        assert 200 <= seen.count((leader, follower, Kind.APPEND)) <= 210
        assert 100 <= seen.count((follower, leader, Kind.APPEND_REPLY)) <= 105


def test_in_a_stream_of_writes_followers_learn_of_commits_with_the_next_entries() -> None:
    """No messages of their own: each would wake a process."""
    cluster = Cluster("abc")
    leader = cluster.leader()
    cluster.world.run(1.0)
    seen = _raft_messages(cluster)
    answers = []
    for number in range(200):
        answers.append(cluster.put(leader, b"k", b"%d" % number))
        cluster.world.run(0.0005)
    cluster.until(lambda: all(answer.done for answer in answers), "no answer")
    cluster.world.run(0.02)
    assert all(cluster.value(name) == [b"199"] for name in "abc")
    for follower in set("abc") - {leader}:
        appends, acknowledged = (
            seen.count((leader, follower, Kind.APPEND)),
            seen.count((follower, leader, Kind.APPEND_REPLY)),
        )
        assert appends <= 1.2 * acknowledged


def _streaming() -> tuple[Cluster, str, list[str]]:
    """A fast cluster whose leader has taken one write after another for a while, the leader, and its followers."""
    cluster = Cluster("abc")
    cluster.world.faults.delay_s_max = cluster.world.faults.disk_s_max = 0.0001
    leader = cluster.leader()
    cluster.world.run(2.0)
    for _ in range(800):
        _write(cluster, leader, b"")
    return cluster, leader, sorted(set("abc") - {leader})


def test_in_a_stream_a_write_takes_two_messages_and_the_rest_follows_in_batches() -> None:
    cluster, leader, followers = _streaming()
    seen = _raft_messages(cluster)
    for number in range(200):
        _write(cluster, leader, b"%d" % number)
    assert len(seen) < 2.5 * 200
    cluster.world.run(BATCH_S + 0.001)
    assert all(cluster.value(name) == [b"199"] for name in followers)


@slow
def test_idle_followers_apply_a_stream_in_bulk_and_a_reader_waits_for_one_batch_at_most() -> None:
    cluster, leader, followers = _streaming()
    applied: dict[str, set[int]] = {name: set() for name in followers}
    committed: list[tuple[float, int]] = []
    for number in range(100):
        _write(cluster, leader, b"%d" % number)
        now = cluster.world.now
        committed.append((now, cluster.raft(leader).log.commit))
        due = max((index for at, index in committed if at < now - BATCH_S - 0.001), default=0)
        for name in followers:
            assert cluster.raft(name).log.applied >= due
            applied[name].add(cluster.raft(name).log.applied)
    assert all(len(indexes) < 20 for indexes in applied.values())
    reads = [cluster.ref(name).ask(Range(b"k", linearizable=True), block=False) for name in followers]
    cluster.world.run(BATCH_S + 0.001)
    assert [[item.value for _, item in read.value[1]] for read in reads] == [[b"99"], [b"99"]]


@slow
@pytest.mark.parametrize("use", ["read", "query", "write"])
def test_nothing_is_held_back_from_a_follower_with_clients(use: str) -> None:
    cluster, leader, followers = _streaming()
    for name in followers:
        if use == "read":
            cluster.replica(name).readable_store()
        elif use == "query":
            cluster.ref(name).ask(Range(b"k"), block=False)
        else:
            _write(cluster, name, b"")
    _write(cluster, leader, b"")
    cluster.world.run(2 * BATCH_S)
    for number in range(50):
        _write(cluster, leader, b"%d" % number)
        cluster.world.run(0.0005)
        assert all(cluster.value(name) == [b"%d" % number] for name in followers)


@slow
@pytest.mark.parametrize("lost", [0, 1])
def test_the_loss_of_a_follower_delays_a_stream_by_one_batch(lost: int) -> None:
    cluster, leader, followers = _streaming()
    cluster.cut_off(followers[lost])
    began = cluster.world.now
    for _ in range(20):
        _write(cluster, leader, b"")
    assert cluster.world.now - began < BATCH_S + 20 * 0.0005


def test_a_slow_disk_of_the_leader_delays_a_stream_by_one_batch() -> None:
    cluster, leader, _ = _streaming()
    HeldDisk(cluster, leader)
    began = cluster.world.now
    for _ in range(20):
        _write(cluster, leader, b"")
    assert cluster.world.now - began < BATCH_S + 20 * 0.0005
