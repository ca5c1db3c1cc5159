"""Volumes that run out of inodes or fail to grow or to mount, and backups that could fill the storage."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from actors.operator.command import Command
from actors.replica.messages import Propose
from argosy_core.rules.records import key_of
from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from argosy_core.rules.storage.volumes import REPLICATED, USAGE, VolumeUsage
from argosy_core.store import commands
from kernel.ports.replicated import StorageError, Usage
from kernel.sim import Faults, World

from ..ports.replicated import SimReplicated
from .test_operations import Site
from .volume_site import DATA

GIB = 1 << 30


@pytest.fixture
def site() -> Iterator[Site]:
    with World(1, Faults()) as world:
        made = Site(world)
        made.start("block")
        made.wait(lambda: key_of(USAGE, made.record().name) in made.live)
        yield made


def summaries(site: Site) -> list[str]:
    return [one["summary"] for one in site.fleet.do("troubles")["troubles"] if one["kind"] == "volume-full"]


def test_a_volume_that_runs_out_of_inodes_warns_and_grows_once(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SimReplicated, "usage", lambda *_: Usage(GIB, GIB // 4, 65_536, 65_524))
    site.wait(lambda: summaries(site) == [f"volume {DATA} is running out of inodes"])
    growing = commands.put(key_of(REPLICATED, DATA), replace(site.record(), grows=True).dump())
    site.fleet.leader().host.raft.ask(Propose(growing), block=False)
    site.wait(lambda: site.record().size > GIB)
    site.world.run(12)
    assert site.record().size == 2 * GIB


def test_a_resize_that_fails_is_reported_until_it_succeeds(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise StorageError("resize2fs failed: Permission denied")

    with monkeypatch.context() as patch:
        patch.setattr(SimReplicated, "grow", refuse)
        assert "has not grown" in site.refused("resize", size=2 * GIB)
        assert "Permission denied" in site.refused("resize", size=2 * GIB)
        assert summaries(site) == [f"volume {DATA} has failed to grow to 2G"]
        assert [row["size"] for row in site.fleet.do("volume.list")] == [GIB]
    site.wait(lambda: not summaries(site))
    assert site.begin("resize", size=3 * GIB)["size"] == 3 * GIB
    assert site.storage.volumes[site.record().name].size == 3 * GIB


def test_a_backup_neither_begins_nor_goes_on_without_room(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def loan(action: str, used_percent: int) -> str:
        site.store(STATUS, StorageStatus(Health.HEALTHY, "", 3, 100, 2 * GIB, 2 * GIB * used_percent // 100))
        answer = site.fleet.leader().host.control.ask(
            Command("host.volume-snapshot", {"volume": DATA, "snapshot": "backup-1", "action": action}), block=False
        )
        site.wait(lambda: answer.done)
        return str(answer.error or answer.value)

    monkeypatch.setattr(SimReplicated, "usage", lambda *_: Usage(GIB, GIB))
    site.store(key_of(USAGE, site.record().name), VolumeUsage(GIB, GIB))
    snapshots = site.storage.volumes[site.record().name].snapshots
    loan("size", 85)
    assert "was not backed up" in loan("take", 85) and not snapshots
    assert loan("take", 60) == "" and snapshots
    assert loan("keep", 85) == ""
    assert "no room for a snapshot" in loan("keep", 91)


def test_a_damaged_file_system_is_named_and_repaired_after_a_snapshot(site: Site) -> None:
    stored = site.storage.volumes[site.record().name]
    assert "is mounted and works" in site.refused("repair") and not stored.snapshots
    stored.is_damaged = True
    site.storage.clients[site.where("db")][site.record().stored].problem = "its file system became read-only"
    site.wait(lambda: f"'argosy volume repair {DATA}'" in site.why("db"), 30)
    answer = site.begin("repair")
    assert list(stored.snapshots) == [answer["snapshot"]] and "WAS MODIFIED" in answer["report"]
    assert [row["snapshot"] for row in site.begin("snapshots")] == ["before-restore-repair"]
    site.wait(lambda: site.where("db") and site.writers() == [site.where("db")], 30)
    assert not site.storage.violations
