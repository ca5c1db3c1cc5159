"""The etcd that keeps the log is restored from a backup, emptied, or refuses writes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.replica.messages import Propose, Query
from kernel.sim import Faults, World

from ..etcd import EtcdCluster
from ..fleet import Fleet, FleetMachine, faults_of
from ..seeds import few_of


class Cluster:
    """Three hosts whose log is in etcd, and the keys whose writes they have acknowledged."""

    def __init__(self, world: World, seed: int = 1) -> None:
        self.world = world
        self.fleet = Fleet(seed, 3, world, external=True)
        assert self.fleet.etcd is not None
        self.etcd: EtcdCluster = self.fleet.etcd
        self.acknowledged: set[bytes] = set()
        self.fleet.start()
        self.write(5)

    @property
    def alive(self) -> list[FleetMachine]:
        return [machine for machine in self.fleet.machines if machine.alive]

    def leader(self) -> FleetMachine:
        return next(machine for machine in self.alive if machine.host.raft.view.leads)

    def follower(self) -> FleetMachine:
        return next(machine for machine in self.alive if not machine.host.raft.view.leads)

    def write(self, count: int, value: bytes = b"1") -> None:
        for _ in range(count):
            key = b"/k/%d" % len(self.acknowledged)
            put = Propose(["put", key, value])
            self.fleet._until(lambda machine, put=put: machine.host.raft.ask(put, block=False), 30.0, "a write")  # type: ignore[misc]
            self.acknowledged.add(key)

    def error_of(self, message: Any) -> str:
        answer = self.alive[0].host.raft.ask(message, block=False)
        assert self.world.run_until(lambda: answer.done, 30)
        assert answer.error is not None
        return str(answer.error)

    def problems(self) -> list[str]:
        return [" ".join(machine.host.system.problems.texts) for machine in self.alive]

    def assert_recovers(self) -> None:
        """Writes work, every host has every acknowledged one, and so has etcd."""
        self.write(1)
        self.world.healed = True
        self.world.run(10)
        for machine in self.alive:
            replica = machine.host.raft.view
            assert machine.failure is None and self.acknowledged <= set(replica.store.live)
        log = self.leader().host.raft.view.raft.log
        assert self.etcd.holds(log.commit, log.term(log.commit), "cluster")
        assert not any(self.problems())


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with World(1, Faults()) as world:
        yield Cluster(world)


@pytest.mark.parametrize("outage_s", [0, 5])
@pytest.mark.parametrize("writes", [1, 300], ids=["from the log", "from a snapshot"])
def test_the_hosts_refill_a_restored_etcd(cluster: Cluster, outage_s: float, writes: int) -> None:
    backup = cluster.etcd.backup()
    cluster.write(writes)
    cluster.etcd.restore(backup, outage_s)
    cluster.assert_recovers()


def test_the_hosts_refill_an_empty_etcd(cluster: Cluster) -> None:
    cluster.etcd.restore(EtcdCluster(cluster.world).backup(), 0)
    cluster.assert_recovers()


@pytest.mark.parametrize("seed", few_of(range(40), 2))
@pytest.mark.parametrize("restarted", [False, True], ids=["others run", "others restarted"])
def test_a_host_that_missed_writes_is_not_elected(seed: int, restarted: bool) -> None:
    """It has all that the restored etcd has, and cannot tell by itself that anything is missing."""
    with World(seed, Faults()) as world:
        cluster = Cluster(world, seed)
        behind = cluster.follower()
        behind.crash()
        backup = cluster.etcd.backup()
        cluster.write(5)
        world.run(1)
        cluster.etcd.restore(backup, 5)
        for machine in cluster.alive if restarted else ():
            machine.crash()
            machine.start()
        behind.start()
        cluster.assert_recovers()


@pytest.mark.parametrize("seed", few_of(range(40), 3))
def test_restores_lose_nothing_under_a_bad_network(seed: int) -> None:
    with World(seed, faults_of(seed)) as world:
        cluster = Cluster(world, seed)
        backups = []
        for _ in range(4):
            backups.append(cluster.etcd.backup())
            cluster.write(world.random.randrange(1, 20))
            cluster.etcd.restore(world.random.choice(backups), world.random.choice([0, 1, 4]))
            world.run(world.random.random() * 5)
        cluster.assert_recovers()


def test_nobody_leads_until_every_host_has_answered(cluster: Cluster) -> None:
    """The absent host may be the only one with the last acknowledged writes.  Restarts do not end the wait."""
    backup = cluster.etcd.backup()
    cluster.write(5)
    cluster.world.run(1)
    absent = cluster.leader()
    cluster.world.partition({absent.name})
    alone = absent.host.raft.ask(Propose(["put", b"/alone", b"1"]), block=False)
    assert cluster.world.run_until(lambda: alone.done, 1) and alone.error is None
    cluster.acknowledged.add(b"/alone")
    absent.crash(power=False)
    cluster.world.heal()
    cluster.etcd.restore(backup, 5)
    for _ in range(2):
        cluster.world.run(20)
        errors = [cluster.error_of(message) for message in (Propose(["put", b"/x", b""]), Query(len, True))]
        for text in (*cluster.problems(), *errors):
            assert "restored from a backup" in text and f"Start {absent.name}" in text and "cluster recover" in text
        for machine in cluster.alive:
            machine.crash()
            machine.start()
    absent.start()
    cluster.assert_recovers()


def test_a_host_reports_that_etcd_continued_without_its_writes(cluster: Cluster) -> None:
    """A host that was behind reached the restored etcd first, and no other host."""
    behind = cluster.follower()
    behind.crash()
    backup = cluster.etcd.backup()
    cluster.write(5)
    cluster.world.run(1)
    others = cluster.alive
    for machine in others:
        machine.pause(10)
    cluster.etcd.restore(backup, 0)
    cluster.world.partition({behind.name})
    behind.start()
    cluster.world.run(30)
    for machine in others:
        assert "etcd diverged" in machine.host.system.problems.texts[0]


@pytest.mark.parametrize("room", [0, 1000], ids=["no write", "only small writes"])
def test_an_etcd_that_refuses_writes_is_a_problem_until_it_accepts_them(cluster: Cluster, room: int) -> None:
    leader = cluster.leader()
    cluster.etcd.request_bytes_max = room
    cluster.error_of(Propose(["put", b"/x", bytes(2000)]))
    cluster.world.run(5)
    assert cluster.leader() is leader, "leases are still renewed"
    for machine in cluster.alive if not room else [leader]:
        problems = machine.host.system.problems
        assert problems.cannot_write and "no room" in problems.texts[0]
    cluster.etcd.request_bytes_max = None
    cluster.assert_recovers()
