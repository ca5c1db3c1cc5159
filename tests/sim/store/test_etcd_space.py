"""What a cluster writes to the etcd that keeps its log."""

from __future__ import annotations

import pytest

from actors.replica import etcd_voter
from actors.replica.messages import Propose
from kernel.sim import Faults, World

from .test_etcd_restore import Cluster

VALUE = bytes(8 * 1024)


@pytest.fixture(autouse=True)
def _small_snapshots(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(etcd_voter, "SNAPSHOT_BYTES", 8 * len(VALUE))


@pytest.mark.parametrize("keys", [1, 200], ids=["one key", "new keys"])
def test_snapshots_take_no_more_space_than_the_log(keys: int) -> None:
    """The store grows in both cases, because it keeps its history."""
    with World(1, Faults()) as world:
        cluster = Cluster(world)
        for number in range(200):
            cluster.leader().host.raft.tell(Propose(["put", b"/%d" % (number % keys), b"%d" % number + VALUE]))
            world.run(0.02)
        written = cluster.etcd.written
        assert written[b"log"] > 200 * len(VALUE)
        assert written[b"snapshots"] <= written[b"log"]


def test_the_log_is_replaced_once_it_is_larger_than_the_store() -> None:
    with World(1, Faults()) as world:
        cluster = Cluster(world)
        leader = cluster.leader().host.raft
        for _ in range(200):
            leader.tell(Propose(["put", b"/one", VALUE]))
            leader.tell(Propose(["compact", leader.view.store.revision]))
            world.run(0.02)
        assert sum(len(pair.value) for pair in cluster.etcd.pairs.values()) < 20 * len(VALUE)


def test_a_host_catches_up_without_reading_the_log_that_it_has() -> None:
    """To sort a range, etcd reads all of it, whatever the limit."""
    with World(1, Faults()) as world:
        cluster = Cluster(world)
        cluster.write(150)
        behind = cluster.follower()
        behind.crash()
        cluster.write(3)
        for machine in cluster.alive:
            machine.crash()
        behind.start()
        cluster.assert_recovers()
        assert cluster.etcd.sorted_keys_max < 20
