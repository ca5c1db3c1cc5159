"""A fleet whose records are packed into sets, and the cluster's change to the compact format."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.replica import packing as packer
from actors.replica.messages import Propose
from argosy.control.changes import edits
from argosy_core.rules.records import MACHINES, PLACES, STATES, UNITS, MachineRecord, key_of
from argosy_core.store import commands, keyspace, packing, retention, snapshot
from argosy_core.store.commands import Command
from argosy_core.store.store import Store
from argosy_core.store.wal import DamagedLogError
from kernel.sim import Faults, World

from ..stage import Stage

INSTANCES = 24
TEXT = "Environment=PADDING=" + "x" * 2_000 + "\n[X-Argosy]\nUpdate=parallel 12, monitor 0s\n"


@pytest.fixture(autouse=True)
def _small_fleets_count(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keyspace, "PLAIN_SAVED_MAX", 20_000)
    monkeypatch.setattr(retention, "OWN_KEYS_MIN", 0)
    monkeypatch.setattr(retention, "OWN_KEPT_MS", 1_000)
    monkeypatch.setattr(retention, "OWN_KEPT_CHANGES", 0)
    monkeypatch.setattr(retention, "OWN_DROPPED_MIN", 1)
    monkeypatch.setattr(packer, "PACK_FROM_KEYS", 0)
    monkeypatch.setattr(packer, "PASS_S", 0.1)
    monkeypatch.setattr(packer, "FORMAT_S", 0.2)


class Site(Stage):
    """Three voters and an agent."""

    def __init__(self, world: World) -> None:
        super().__init__(world, 1, agents=1)
        self.put(web_=TEXT)

    def start(self) -> None:
        self.do("unit.start", f"web@{{1..{INSTANCES}}}")

    def store(self, name: str = "m1") -> Store:
        store: Store = self.machine(name).host.raft.view.store
        return store

    def voters(self) -> list[Any]:
        return [one for one in self.fleet.machines if one.alive and one.name in self.fleet.members]

    def write(self, command: Command) -> None:
        self.fleet._until(lambda machine: machine.host.raft.ask(Propose(command), block=False), 30, "a write")

    def await_packed(self) -> None:
        """Until each voter has most records of units, placements and states in sets."""

        def is_packed(store: Store) -> bool:
            keys = list(store.live.sets.keys(b"", b""))
            return all(sum(key.startswith(p) for key in keys) > INSTANCES // 2 for p in (UNITS, PLACES, STATES))

        self.write(commands.put(b"/_argosy/later", b""))  # the last revision is never compacted
        self.wait(lambda: all(is_packed(self.store(one.name)) for one in self.voters()))

    def magic(self, name: str) -> bytes:
        """The beginning of the newest snapshot on a machine's disk."""
        disk = self.machine(name).disk
        return bytes(disk.read(max(one for one in disk.list() if one.endswith(".snap")))[: len(snapshot.MAGIC)])

    def fill_log(self) -> None:
        """Write until snapshots are due, and the log before them is gone."""
        writes = [self.voters()[0].host.raft.ask(Propose(commands.put(b"k", b"")), block=False) for _ in range(260)]
        self.wait(lambda: all(write.done for write in writes))
        self.world.run(1)


@pytest.fixture
def site() -> Iterator[Site]:
    with World(1, Faults()) as world:
        yield Site(world)


def test_a_packed_instance_can_be_stopped_replaced_moved_and_destroyed(site: Site) -> None:
    site.start()
    site.await_packed()
    everything = {f"web@{number}" for number in range(1, INSTANCES + 1)}
    assert {row["sub"] for row in site.fleet.do("unit.list")} == {"running"}
    site.do("unit.stop", "web@1")
    site.do("unit.destroy", "web@2")
    site.put(replace=True, **{"web@3": "Nice=1\n"})
    site.until(*everything - {"web@1", "web@2"})
    assert "Nice=1" in site.desired("web@3")["content"] and "Nice=1" not in site.desired("web@4")["content"]
    site.await_packed()
    site.machine("a1").crash()
    site.until(*everything - {"web@1", "web@2"})
    site.wait(lambda: len({site.store(one.name).hash for one in site.voters()}) == 1)


def test_a_rollout_changes_packed_instances(site: Site) -> None:
    site.start()
    site.await_packed()
    site.fleet.do("unit.update", files=[{"name": "web@.service", "content": "[Service]\nExecStart=/bin/new\n" + TEXT}])
    site.wait(lambda: "/bin/new" in site.desired("web@7")["content"], 60)
    wanted = site.desired("web@7")["hash"]
    site.wait(lambda: {(row["hash"], row["sub"]) for row in site.fleet.do("unit.list")} == {(wanted, "running")}, 60)


def test_the_record_of_an_absent_machine_does_not_delay_the_compact_format(site: Site) -> None:
    old = MachineRecord("old", "old", "", {}, "", role="agent", argosy="0.2.0")
    site.write(commands.put(key_of(MACHINES, "old"), old.dump()))
    site.start()
    site.wait(lambda: site.fleet.do("cluster.format")["format"] == "compact")
    site.fill_log()
    assert {site.magic(one.name) for one in site.voters()} == {snapshot.COMPACT_MAGIC}


def test_a_voter_that_refuses_a_compact_snapshot_is_sent_a_plain_one(site: Site, monkeypatch) -> None:
    """A host of 0.11.0 does so while it is on trial."""
    finish, received = snapshot.Reader.finish, []

    def refuse_compact(reader):
        meta, store = finish(reader)
        received.append(store.was_compact)
        if store.was_compact:
            raise DamagedLogError("the snapshot", 0, "it is compact")
        return meta, store

    site.start()
    site.wait(lambda: all(site.store(one.name).is_compact for one in site.voters()))
    name = next(one.name for one in site.voters()[::-1] if not one.host.raft.view.leads)
    site.machine(name).crash()
    site.fill_log()
    site.fill_log()
    monkeypatch.setattr(snapshot.Reader, "finish", refuse_compact)
    site.machine(name).start()
    site.wait(lambda: site.machine(name).host.raft.view.snapshot_revision > 500)
    assert received[-2:] == [True, False]


def test_members_return_to_plain_files_before_a_downgrade_even_one_that_was_away(site: Site) -> None:
    site.start()
    site.wait(lambda: site.store().is_compact)
    site.fill_log()
    site.machine("m3").crash()
    site.fleet.do("cluster.format", to="plain")
    site.wait(lambda: site.fleet.do("cluster.format")["rewriting"] == ["m3"])
    assert [site.magic(name) for name in ("m1", "m2", "m3")] == [snapshot.MAGIC] * 2 + [snapshot.COMPACT_MAGIC]
    site.machine("m3").start()
    site.wait(lambda: not site.fleet.do("cluster.format")["rewriting"])
    assert site.magic("m3") == snapshot.MAGIC
    site.fleet.do("cluster.format", to="auto")
    site.wait(lambda: site.fleet.do("cluster.format")["format"] == "compact")


def test_packing_is_completed_when_the_leader_dies_halfway(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def halting(store: Store, revision: int) -> Iterator[None]:
        """Packs the older half of the keys, and gets no further."""
        yield from steps(store, min(revision, half))

    steps, half = packing.steps, 0
    monkeypatch.setattr(packing, "steps", halting)
    site.do("unit.start", "web@{1..12}")
    half = site.store().revision
    site.start()
    leader = next(one for one in site.voters() if one.host.raft.view.leads)
    site.wait(lambda: site.store(leader.name).live.sets.count > 0)
    starts = site.fleet.books.starts
    leader.crash(power=False)
    half = 2**60
    leader.start()
    site.world.run(1)
    site.await_packed()
    site.wait(lambda: len({tuple(site.store(one.name).live.items()) for one in site.voters()}) == 1)
    assert (site.fleet.books.starts, len(site.running())) == (starts, INSTANCES)


def test_a_cluster_has_a_limit_of_units(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(edits, "CLUSTER_UNITS_MAX", 3)
    site.do("unit.start", "web@{1..2}")
    assert "cluster_units_max" in site.refusal("unit.start", "web@3")
    site.do("unit.stop", "web@1")
