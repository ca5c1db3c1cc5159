"""A leader whose disk stalls transfers leadership to a peer with a working disk."""

from __future__ import annotations

import pytest

from actors.replica.messages import Propose, Query

from .peers import Cluster, HeldDisk


def test_a_leader_whose_disk_stalls_transfers_leadership_and_catches_up_later() -> None:
    """Writes continue with the others; when its disk answers, it has everything."""
    cluster = Cluster("abc")
    with cluster.world:
        leader = cluster.leader()
        disk = HeldDisk(cluster, leader)
        put = ["put", b"k", b"during", 0]
        during = cluster.ref(leader).ask(Propose(put, 15.0), block=False)
        others = [name for name in "abc" if name != leader]
        cluster.until(lambda: any(cluster.leads(name) for name in others), "nobody took over")
        cluster.world.run(2)
        assert during.error is None, "the others' disks are enough to decide"
        assert not cluster.leads(leader)
        disk.make_room()
        after = cluster.ref(leader).ask(Propose(["put", b"k", b"after", 0], 5.0), block=False)
        cluster.world.run(2)
        assert after.error is None
        assert [cluster.value(name) for name in "abc"] == [[b"after"]] * 3


def test_a_leader_stays_leader_when_all_disks_are_full() -> None:
    """Nobody could take over: an election would only end the reads that can still be confirmed."""
    cluster = Cluster("abc")
    with cluster.world:
        leader = cluster.leader()
        cluster.put(leader, b"k", b"before")
        cluster.world.run(1)
        disks = [HeldDisk(cluster, name) for name in "abc"]
        refused = cluster.put(leader, b"k", b"during", 2.0)
        cluster.world.run(10)
        assert cluster.leads(leader) and refused.error is not None
        reads = [cluster.ref(name).ask(Query(lambda store: store.revision, True), block=False) for name in "abc"]
        cluster.world.run(1)
        assert [read.value for read in reads] == [2, 2, 2]
        for disk in disks:
            disk.make_room()
        cluster.world.run(2)
        assert [cluster.value(name) for name in "abc"] == [[b"during"]] * 3


def slow_down(cluster: Cluster) -> None:
    """Every write of every disk takes 0.5 to 1.5 s."""
    cluster.world.faults.disk_s_min, cluster.world.faults.disk_s_max = 0.5, 1.5


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_leader_stays_while_all_disks_are_slow(seed: int) -> None:
    cluster = Cluster("abc", seed)
    with cluster.world:
        leader = cluster.leader()
        term, writes = cluster.raft(leader).term, []
        slow_down(cluster)
        for _ in range(30):
            writes.append(cluster.put(leader, b"k"))
            cluster.world.run(1)
        cluster.world.run(5)
        assert cluster.leads(leader) and cluster.raft(leader).term == term
        assert [write.error for write in writes if write.done] == [None] * 30


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_voters_with_slow_disks_elect_a_leader(seed: int) -> None:
    """An election takes two writes in a row, which is longer than its first timeout."""
    cluster = Cluster("abc", seed)
    with cluster.world:
        lost = cluster.leader()
        cluster.world.faults.disk_s_min, cluster.world.faults.disk_s_max = 1.0, 1.5
        cluster.machines[lost].crash()
        leader = cluster.leader("abc".replace(lost, ""))
        write = cluster.put(leader, b"k", timeout=10.0)
        cluster.until(lambda: write.done, "no answer")
        assert write.error is None
