"""Conversions and restores of replicated volumes, interrupted at every step: they finish or leave the old data."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.operator.command import Command
from argosy_core.rules.backups.jobs import BackupJob
from argosy_core.rules.records import PLACES, VOLUME_OPERATIONS, VolumeOperation, key_of
from argosy_core.rules.storage.volumes import REPLICATED
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError
from kernel.ports.replicated import Usage
from kernel.sim import Faults, World

from ..ports.replicated import SimReplicated
from ..ports.volumes import SimVolumes
from .volume_site import DATA, VolumeSite, unit

ROWS, BACKUP = b"today's rows", b"yesterday's rows"


class Site(VolumeSite):
    def start(self, kind: str) -> str:
        self.fleet.do("secret.set", name="restic-password", value=b"hunter2")
        self.fleet.repositories["/backups"] = [(Snapshot("aaaa1111", DATA, 1.0, unsafe=""), BACKUP)]
        self.run(db=unit(kind))
        self.write(ROWS)
        return self.where("db")

    def kind(self) -> str:
        return self.record().kind if key_of(REPLICATED, DATA) in self.live and self.record().is_active else "local"

    def write(self, data: bytes) -> None:
        if self.kind() == "local":
            self.fleet.data[self.where("db")][DATA] = data
        else:
            assert self.storage.write(self.where("db"), self.record().stored, data)

    def begin(self, verb: str, **more: Any) -> Any:
        default = {"repository": "/backups"} if verb == "restore" else {}
        return self.fleet.do(f"volume.{verb}", **{"volume": DATA, **default, **more})

    def refused(self, verb: str, **more: Any) -> str:
        future = self.fleet.leader().host.control.ask(Command(f"volume.{verb}", {"volume": DATA, **more}), block=False)
        self.wait(lambda: future.done)
        return str(future.error)

    def last(self) -> VolumeOperation:
        views = [one.host.raft.view for one in self.fleet.machines[:3] if one.alive and one.host.raft.view is not None]
        store = max((view.store for view in views), key=lambda store: store.revision)
        found = store.range(VOLUME_OPERATIONS, VOLUME_OPERATIONS + b"\xff")
        return max((VolumeOperation.load(item.value) for _, item in found), key=lambda one: one.began)

    def outcome(self) -> tuple[str, str, bytes]:
        """How the operation has ended, and what the database runs with; no other data is left."""
        self.wait(lambda: self.last().phase.is_over and not self.last().leftovers, 180, self.last)
        self.wait(lambda: self.where("db"), 60)
        kind = self.kind()
        self.wait(lambda: len(self.storage.volumes) == (kind != "local"), 90)
        local = [(name, data) for name, volumes in self.fleet.data.items() for data in volumes.values()]
        assert [name for name, _ in local] == [self.where("db")] * (kind == "local") and not self.storage.violations
        data = local[0][1] if local else self.storage.volumes[self.record().name].data
        self.write(data)
        return self.last().phase, kind, data


@pytest.fixture
def site() -> Iterator[Site]:
    with World(1, Faults()) as world:
        yield Site(world)


#: The kind before, the command, and the kind and data after it.
CASES = [
    ("local", "replicate", "block", ROWS),
    ("local", "replicate", "shared", ROWS),
    ("block", "localize", "local", ROWS),
    ("shared", "localize", "local", ROWS),
    ("block", "restore", "block", BACKUP),
    ("shared", "restore", "shared", BACKUP),
]
each_case = pytest.mark.parametrize(("before", "verb", "after", "data"), CASES)


@each_case
@pytest.mark.parametrize("fails", [False, True])
def test_it_finishes_or_leaves_the_old_data_when_the_last_copy_fails(
    site: Site, monkeypatch: pytest.MonkeyPatch, before: str, verb: str, after: str, data: bytes, fails: bool
) -> None:
    method = "switch" if verb == "localize" else "copy_to"
    real = getattr(SimVolumes, method)

    def copy(*args: Any, **more: bool) -> None:
        real(*args, **more)
        if not more.get("is_live"):
            assert not site.where("db")
            if fails:
                raise VolumeError("No space left on device")

    monkeypatch.setattr(SimVolumes, method, copy)
    site.start(before)
    site.begin(verb, shared=after == "shared")
    assert site.outcome() == (("failed", before, ROWS) if fails else ("done", after, data))


@each_case
@pytest.mark.parametrize("phase", ["checking", "copying", "stopping", "switching", "done"])
@pytest.mark.parametrize("absent_s", [0.5, 40])
def test_its_machine_may_fail_in_every_phase(
    site: Site, before: str, verb: str, after: str, data: bytes, phase: str, absent_s: float
) -> None:
    site.start(before)
    machine = site.machine(site.begin(verb, shared=after == "shared")["machine"])
    assert site.world.run_until(lambda: site.last().phase == phase, 60)
    machine.crash(power=absent_s > 1)
    site.world.run(absent_s)
    machine.start()
    is_done = absent_s < 1 or phase == "done"
    assert site.outcome() == (("done", after, data) if is_done else ("failed", before, ROWS)), site.last()


def test_a_conversion_has_the_writes_after_its_first_copy(site: Site) -> None:
    home = site.start("local")
    site.begin("replicate")
    assert site.world.run_until(lambda: site.last().phase == "stopping", 60)
    site.fleet.data[home][DATA] = b"the last commit"
    assert site.outcome() == ("done", "block", b"the last commit")
    site.machine(home).crash()
    assert site.await_move("db", home)


@pytest.mark.parametrize("kind", ["block", "shared"])
def test_another_machine_rolls_back_the_restore_of_a_lost_one(site: Site, kind: str) -> None:
    site.start(kind)
    stored = site.storage.volumes[site.record().name]
    machine = site.begin("restore")["machine"]
    assert site.world.run_until(lambda: stored.data == BACKUP, 60)
    site.machine(machine).crash()
    site.await_move("db", machine, 60)
    assert (stored.data, site.last().reason) == (ROWS, f"{machine} was lost")


def test_a_conversion_does_not_delete_the_data_from_before_a_restore(site: Site) -> None:
    site.start("block")
    kept = site.begin("restore")["kept_as"]
    assert site.outcome()[2] == BACKUP
    assert f"--delete {kept}" in site.refused("localize")


def test_a_restore_can_be_undone(site: Site) -> None:
    site.start("block")
    kept = site.begin("restore")["kept_as"]
    assert site.outcome()[2] == BACKUP
    assert [row["snapshot"] for row in site.begin("snapshots")] == [kept]
    assert f"it has {kept}" in site.refused("restore", snapshot="before-release-9")
    site.begin("restore", snapshot=kept)
    assert site.outcome() == ("done", "block", ROWS)
    site.begin("delete-snapshot", snapshot=kept)
    assert list(site.storage.volumes[site.record().name].snapshots.values()) == [BACKUP]


@pytest.mark.parametrize(("before", "verb"), [("local", "replicate"), ("block", "restore"), ("shared", "restore")])
def test_a_bulk_copy_does_not_wait_for_each_write_but_the_units_do(
    site: Site, monkeypatch, before: str, verb: str
) -> None:
    def mounts() -> list[bool]:
        return [one.sync for clients in site.storage.clients.values() for one in clients.values()]

    real, during = SimVolumes.copy_to, []
    monkeypatch.setattr(SimVolumes, "copy_to", lambda *args, **more: (during.extend(mounts()), real(*args, **more)))
    site.start(before)
    site.begin(verb)
    assert site.outcome()[0] == "done" and set(during) == {False} and mounts() == [True]


def test_a_copy_into_the_storage_is_listed_with_its_rate(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.fleet.repositories["/large"] = [(Snapshot("bbbb2222", DATA, 1.0, unsafe=""), bytes(100_000))]
    site.start("block")
    site.begin("restore", repository="/large")
    assert site.world.run_until(lambda: site.last().phase == "switching", 60)
    began = site.world.now
    monkeypatch.setattr(
        SimVolumes, "copy_to", lambda *_: monkeypatch.setattr("tests.sim.ports.replicated.STEP_S", 60.0)
    )
    monkeypatch.setattr(SimVolumes, "fetched", lambda *_: int(1000 * (site.world.now - began)))
    site.wait(lambda: site.last().done_bytes > 12_000)
    (row,) = site.fleet.do("volume.list")
    assert "writing to the replicated storage" in row["operation"] and row["copy"]["total_bytes"] == 100_000
    assert 500 < row["copy"]["rate"] < 2000 and 40 < row["copy"]["seconds_left"] < 180


def test_a_restore_can_be_undone_while_its_staged_copy_is_being_deleted(site: Site, monkeypatch) -> None:
    site.start("block")
    begun = site.begin("restore")
    assert site.world.run_until(lambda: site.last().phase == "done", 60)
    with monkeypatch.context() as patch:
        patch.setattr("tests.sim.ports.volumes.STEP_S", 10.0)
        assert not site.fleet.do("volume.operation", id=begun["id"])["cleaning"] and site.last().leftovers
        site.begin("restore", snapshot=begun["kept_as"])
        site.world.run(15)
    assert site.outcome() == ("done", "block", ROWS)


def test_a_move_copies_nothing_and_only_an_unused_volume_is_deleted(site: Site) -> None:
    home = site.start("block")
    other = next(one.name for one in site.fleet.machines if one.name != home)
    site.begin("start-move", machine=other)
    assert site.outcome() == ("done", "block", ROWS) and site.where("db") == other
    assert "not tied to a machine" in site.refused("forget")
    assert "db.service uses it" in site.refused("delete")
    site.do("unit.destroy", "db")
    site.begin("delete")
    site.wait(lambda: not site.storage.volumes)


def test_a_volume_grows_within_the_room(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.start("local")
    site.begin("replicate", size=5 << 30)
    assert site.outcome() == ("failed", "local", ROWS) and "5G of replicated storage are needed" in site.last().reason
    site.begin("replicate")
    site.outcome()
    stored, runs = site.storage.volumes[site.record().name], site.runs("db")
    monkeypatch.setattr(SimReplicated, "usage", lambda *_: Usage(stored.size, 800 << 20))
    site.wait(lambda: stored.size == 2 << 30)
    assert "can only grow" in site.refused("resize", size=1 << 30)
    assert "2G are free" in site.refused("resize", size=5 << 30)
    site.begin("resize", size=3 << 30)
    site.wait(lambda: stored.size == 3 << 30)
    assert site.runs("db") == runs


def test_the_snapshot_of_a_killed_backup_is_deleted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.storage.lender.LOAN_S", 5.0)
    site.start("block")
    stored = site.storage.volumes[site.record().name]
    for action in ("size", "take", "mount"):
        site.fleet.do("host.volume-snapshot", volume=DATA, snapshot="backup-1", action=action)
    assert stored.snapshots == {"backup-1": ROWS}
    site.wait(lambda: not stored.snapshots)


def test_a_shared_volume_is_listed_and_backed_up_where_it_can_be_mounted(site: Site) -> None:
    home = site.start("shared")
    assert [row["volume"] for row in site.fleet.do("volume.list")] == [DATA]
    site.storage.lacking |= {one.name: "no packages" for one in site.fleet.machines if one.name != home}
    site.world.run(15)
    site.fleet.do("unit.submit", files=[{"name": "backup.service", "content": BackupJob((DATA,), "/backups").unit()}])
    site.do("unit.load", "backup")
    site.wait(lambda: any(key.startswith(PLACES) and key.endswith(b"/backup.service") for key in site.live))
    assert key_of(PLACES, home, "backup.service") in site.live


def test_units_start_only_once_their_local_volume_is_deleted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """Deleting a state directory would take away the mount that a unit has there."""
    home, real, users = site.start("local"), SimVolumes.delete, []
    monkeypatch.setattr("tests.sim.ports.volumes.STEP_S", 2.0)
    monkeypatch.setattr(SimVolumes, "delete", lambda *args: (users.append(site.running()), real(*args)))
    site.begin("replicate")
    assert site.outcome() == ("done", "block", ROWS)
    assert (users, site.where("db")) == ([set()], home)
