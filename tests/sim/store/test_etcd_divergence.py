"""A host that was behind has continued the log of a restored etcd, without writes that the other hosts have."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.replica.messages import ForwardedChange, Propose, Query
from argosy_core.store.journal import Journal
from argosy_core.store.restore import replay
from kernel.sim import Faults, SimDisk, World

from ..fleet import Fleet, FleetMachine
from .test_etcd_restore import Cluster


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with World(1, Faults()) as world:
        yield Cluster(world)


def diverge(cluster: Cluster, power: bool = False) -> tuple[FleetMachine, list[FleetMachine]]:
    """The host that leads without 20 acknowledged writes, and the stopped hosts that have them."""
    behind = cluster.follower()
    behind.crash(power=False)
    cluster.world.run(1)
    backup = cluster.etcd.backup()
    cluster.write(20)
    cluster.world.run(1.5 if power else 0.2)
    others = cluster.alive
    for machine in others:
        machine.crash(power=power)
    cluster.etcd.restore(backup, 0)
    cluster.world.run(5)
    behind.start()
    cluster.world.run(15)
    assert cluster.leader() is behind
    return behind, others


def start(cluster: Cluster, machines: list[FleetMachine]) -> None:
    for machine in machines:
        machine.start()
    cluster.world.run(10)


def write_through(cluster: Cluster, machine: FleetMachine, count: int) -> None:
    for number in range(count):
        answer = machine.host.raft.ask(Propose(["put", b"/later/%d" % number, b"1"]), block=False)
        assert cluster.world.run_until(lambda answer=answer: answer.done, 10) and answer.error is None  # type: ignore[misc]


def assert_keep_their_writes(cluster: Cluster, machines: list[FleetMachine]) -> None:
    """They report it, and `argosy cluster recover` would find every acknowledged write."""
    for machine in machines:
        store, _ = replay(Journal(machine.disk).open())
        assert cluster.acknowledged <= set(store.live)
        assert machine.failure is None and "etcd diverged" in " ".join(machine.host.system.problems.texts)


@pytest.mark.parametrize("power", [False, True], ids=["killed", "power cut"])
@pytest.mark.parametrize("later", [0, 60], ids=["shorter log", "longer log"])
def test_restarted_hosts_keep_their_committed_entries(cluster: Cluster, power: bool, later: int) -> None:
    behind, others = diverge(cluster, power)
    write_through(cluster, behind, later)
    term = behind.host.raft.view.raft.term
    start(cluster, others)
    assert_keep_their_writes(cluster, others)
    assert behind.host.raft.view.leads and behind.host.raft.view.raft.term == term
    read = others[0].host.raft.ask(Query(lambda store: store.revision, True), block=False)
    assert cluster.world.run_until(lambda: read.done, 30) and "etcd diverged" in str(read.error)


def test_no_snapshot_replaces_the_log_of_a_diverged_host(cluster: Cluster) -> None:
    behind, others = diverge(cluster)
    start(cluster, others)
    for machine in others:
        machine.crash()
    write_through(cluster, behind, 300)
    assert behind.host.raft.view.raft.log.snapshot_index > 100
    start(cluster, others)
    assert_keep_their_writes(cluster, others)


@pytest.mark.parametrize("restart", [False, True], ids=["the leader runs", "the leader restarts"])
def test_diverged_hosts_rejoin_after_a_resync(cluster: Cluster, restart: bool) -> None:
    behind, others = diverge(cluster)
    start(cluster, others)
    if restart:
        behind.crash()
        start(cluster, [behind])
        cluster.world.run(10)
    assert_keep_their_writes(cluster, others)
    for machine in others:
        resync(cluster.fleet, machine, behind)
    cluster.acknowledged &= set(behind.host.raft.view.store.live)
    cluster.assert_recovers()


def resync(fleet: Fleet, machine: FleetMachine, leader: FleetMachine) -> None:
    """What --resync does."""
    machine.crash(power=False)
    renew = ForwardedChange("renew", machine.name, list(fleet.members[machine.name]))
    answer = leader.host.raft.ask(renew, block=False)
    assert fleet.world.run_until(lambda: answer.done, 10) and answer.error is None
    machine.disk = SimDisk(machine)
    machine.disk.install("empty", b"")  # or it would be given a founding snapshot
    machine.start()


def test_diverged_hosts_resume_once_etcd_has_their_log_again(cluster: Cluster) -> None:
    behind, others = diverge(cluster)
    start(cluster, others)
    behind.crash()
    behind.disk = SimDisk(behind)
    cluster.etcd.restore(type(cluster.etcd)(cluster.world).backup(), 0)
    start(cluster, [behind])
    cluster.assert_recovers()


def test_the_uncommitted_entries_of_a_former_leader_are_replaced_without_a_problem(cluster: Cluster) -> None:
    former = cluster.leader()
    cluster.world.partition({former.name})
    cluster.etcd.request_bytes_max = 1000
    former.host.raft.ask(Propose(["put", b"/uncommitted", bytes(2000)]), block=False)
    cluster.world.run(1.5)
    former.crash(power=False)
    assert b"/uncommitted" in replay(Journal(former.disk).open())[0].live
    cluster.etcd.request_bytes_max = None
    cluster.world.heal()
    cluster.write(3)
    former.start()
    assert not cluster.world.run_until(lambda: "diverged" in " ".join(cluster.problems()), 10)
    cluster.assert_recovers()
    assert b"/uncommitted" not in former.host.raft.view.store.live


def test_a_cluster_without_etcd_stores_no_commit_index() -> None:
    with World(1, Faults()) as world:
        fleet = Fleet(1, 3, world)
        fleet.start()
        world.run(5)
        for machine in fleet.machines:
            assert machine.host.raft.view.raft.log.commit and "committed" not in machine.disk.list()
