"""Voters that are far from each other."""

from __future__ import annotations

import pytest

from actors.replica.messages import Range
from kernel.sim import World

from .peers import Cluster


def far_apart(world: World, one_way_s: float) -> None:
    """Let every frame take so long, and up to a tenth longer."""
    world.faults.distance_s, world.faults.delay_s_max = one_way_s, 0.1 * one_way_s


@pytest.mark.parametrize("round_trip_ms", [50, 100, 300, 600])
def test_high_latency_causes_no_needless_election(round_trip_ms: int) -> None:
    """Neither while nothing happens nor under writes; each write takes one round trip from the leader."""
    cluster = Cluster("abc")
    one_way_s = round_trip_ms / 2000
    far_apart(cluster.world, one_way_s)
    with cluster.world as world:
        leader = cluster.leader()
        world.run(5.0)
        term = cluster.raft(leader).term
        world.run(30.0)
        for number in range(10):
            begun = world.now
            answer = cluster.put(leader, b"%d" % number, b"x" * 10_000)
            cluster.until(lambda answer=answer: answer.done, "no answer")  # type: ignore[misc]
            assert answer.error is None
            assert world.now - begun < 2 * one_way_s * 1.3 + 0.05
        assert {cluster.raft(name).term for name in "abc"} == {term}


@pytest.mark.parametrize(("round_trip_ms", "keeps_leader"), [(1, False), (150, True)])
def test_the_election_timeout_follows_the_round_trip(round_trip_ms: int, keeps_leader: bool) -> None:
    """Over a long distance, 1.2 s of silence are a few retransmissions; in one data centre, the leader has failed."""
    cluster = Cluster("abc")
    far_apart(cluster.world, round_trip_ms / 2000)
    with cluster.world as world:
        world.run(10.0)
        leader = cluster.leader()
        term = cluster.raft(leader).term
        world.cut.update((leader, other) for other in "abc")
        world.run(1.2)
        world.cut.clear()
        world.run(5.0)
        assert (cluster.raft(leader).term == term) == keeps_leader


@pytest.mark.parametrize("round_trip_ms", [550, 1100])
def test_a_read_on_a_follower_may_take_longer_than_a_second(round_trip_ms: int) -> None:
    """It takes two round trips, and the leader's quorum one of them."""
    cluster = Cluster("abc")
    with cluster.world as world:
        leader = cluster.leader()
        for step in range(1, 11):  # gradually, so that the timeouts adapt
            far_apart(world, round_trip_ms / 2000 * step / 10)
            world.run(2)
        follower = next(name for name in "abc" if name != leader)
        for value in (b"1", b"2", b"3"):
            cluster.put(leader, b"k", value).get()
            _, found = cluster.ref(follower).ask(Range(b"k", linearizable=True), block=False).get()
            assert [item.value for _, item in found] == [value]


def test_a_distant_follower_learns_the_time_of_the_log() -> None:
    """Otherwise it would measure TTLs by its own wall clock when it becomes the leader."""
    cluster = Cluster("abc")
    far_apart(cluster.world, 0.275)
    with cluster.world:
        cluster.put(cluster.leader(), b"k").get()
        cluster.until(lambda: all(cluster.replica(name).log_clock.is_known for name in "abc"), "it stays unknown")
