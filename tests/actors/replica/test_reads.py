"""Linearizable queries that arrive together wait as one read, and no later one shares its read index."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from actors.replica.messages import NO_LEADER, Query

from .peers import Cluster


def ask(cluster: Cluster, name: str, timeout: float = 5.0) -> Any:
    """The future of the values of the key ``k``."""
    query = Query(lambda store: [item.value for _, item in store.range(b"k")], True, timeout)
    return cluster.ref(name).ask(query, block=False)


def test_queries_that_arrive_together_are_one_read_of_raft() -> None:
    cluster = Cluster("abc")
    with cluster.world:
        leader = cluster.leader()
        cluster.put(leader, b"k", b"1").get()
        cluster.world.run(0.2)
        asked = [ask(cluster, leader) for _ in range(20)]
        cluster.until(lambda: bool(cluster.raft(leader)._reads_in_round), "no round has begun")
        assert len(cluster.raft(leader)._reads_in_round) == 1
        assert [future.get() for future in asked] == [[b"1"]] * 20


def test_a_query_does_not_join_a_round_that_has_begun() -> None:
    """A leader may have been deposed since its followers confirmed that round."""
    cluster = Cluster("abc")
    with cluster.world:
        leader = cluster.leader()
        cluster.world.run(0.2)
        first = ask(cluster, leader)
        cluster.until(lambda: bool(cluster.raft(leader)._reads_in_round), "no round has begun")
        second = ask(cluster, leader)
        cluster.until(lambda: bool(cluster.raft(leader)._reads_waiting), "the second query has no round of its own")
        assert (first.get(), second.get()) == ([], [])


def test_without_a_leader_each_query_waits_for_its_own_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Afterwards none of them counts towards the limit."""
    monkeypatch.setattr("actors.replica.reads.READS_MAX", 6)
    cluster = Cluster("abc")
    with cluster.world:
        leader = cluster.leader()
        cluster.world.run(0.2)
        cluster.cut_off(leader)
        cluster.until(lambda: not cluster.raft(leader).leader, "it still leads")
        early = [ask(cluster, leader, timeout) for timeout in (2.0, 2.0, 1.0, 2.0)]
        cluster.world.run(1.5)
        assert [future.error is not None for future in early] == [False, False, True, False]
        late = [ask(cluster, leader, 2.0) for _ in range(2)]
        cluster.world.run(1.0)
        assert [future.error.code for future in early] == [NO_LEADER] * 4
        assert [future.error for future in late] == [None, None]
        cluster.world.cut = set()
        cluster.world.run(3.0)
        assert [future.get() for future in [ask(cluster, leader) for _ in range(6)]] == [[]] * 6


def test_a_late_answer_does_not_serve_a_read_that_began_after_its_request() -> None:
    """A write may have been acknowledged between the two."""
    cluster = Cluster("abc")
    with cluster.world as world:
        leader = cluster.leader()
        world.run(0.2)
        follower = next(name for name in "abc" if name != leader)
        reads, answers = cluster.peer(follower).reads, []
        reads._runtime = SimpleNamespace(
            peer=str,
            kick=reads._runtime.kick,
            after=reads._runtime.after,
            ask_then=lambda *ask: answers.append(ask[-1]),
        )
        early = ask(cluster, follower)
        world.run(0.5)
        late = ask(cluster, follower)
        cluster.until(lambda: len(answers) == 2, "the leader is not asked again")
        answers[0](0, None)
        world.run(0.1)
        assert (early.done, late.done) == (True, False)
        answers[1](0, None)
        assert late.get() == []
