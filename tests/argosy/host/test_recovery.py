"""``cluster recover`` on a data directory: what it refuses, and that it can be repeated after a crash at any step."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from actors.stored_units import new_record
from argosy.cli.commands.clusters.recovery import cluster_recover
from argosy.cli.output import show
from argosy.cli.output.show import stamp
from argosy.drivers.ceph.servers.last_copy import LastCopy
from argosy.drivers.fence import LeaseFile
from argosy.drivers.storage.lineage import read_lineage
from argosy.host.membership import Membership, lock_directory
from argosy.host.recovery import probes
from argosy.host.recovery.store import read_state
from argosy_core.rules.backups import catalog
from argosy_core.rules.rebuild.records import CONFIRMATION
from argosy_core.rules.records import UNITS, VOLUMES, VolumeCopy, key_of
from argosy_core.rules.storage.cluster import CLUSTER, Member, Phase, StorageCluster
from argosy_core.rules.storage.staleness import LEFT_BEHIND
from argosy_core.rules.storage.status import STATUS, Health, MemberStatus, StorageStatus
from argosy_core.store import commands, snapshot
from argosy_core.store.codec import encode
from argosy_core.store.entries import CHECKED, STAMP_BYTES
from argosy_core.store.journal import Journal
from argosy_core.store.protocol import Config
from argosy_core.store.raft import HardState
from argosy_core.store.raftlog import EntryKind
from argosy_core.store.restore import founding_meta
from argosy_core.store.store import Store
from kernel.ports.backups import Snapshot
from kernel.sim import SimMachine, World


@pytest.fixture
def other() -> Iterator[socket.socket]:
    """The port of the lost machines, on which nothing listens."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved


@pytest.fixture
def folder(tmp_path: Path, other: socket.socket, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory of m1, which is one of three voters and members of the storage."""
    names = ("m1", "m2", "m3")
    members = tuple(Member(name, name, "", number, 1) for number, name in enumerate(names))
    store = Store()
    store.apply(0, commands.put(CLUSTER, StorageCluster("0" * 32, Phase.READY, members=members).dump()))
    backup = new_record("[Service]\nEnvironment=RESTIC_REPOSITORY=/backups\nExecStart=/bin/true\n")
    store.apply(0, commands.put(key_of(UNITS, "backup.service"), backup.dump()))
    info = tuple((name, (name, f"127.0.0.1:{other.getsockname()[1]}", "")) for name in names)
    meta = founding_meta(Config(frozenset(names), info=info))
    (tmp_path / "raft").mkdir()
    (tmp_path / "raft" / snapshot.file_name(meta.index)).write_bytes(snapshot.dump(meta, store))
    Membership("m1", "old", secure=False).save(tmp_path)
    monkeypatch.setattr("argosy.host.recovery.store._is_reachable", Mock(return_value=False))
    monkeypatch.setattr(probes, "serving_members", Mock(return_value=set()))
    return tmp_path


def recover(folder: Path, *options: str, status: int = 0) -> str:
    result = CliRunner().invoke(
        cluster_recover, [f"--data-dir={folder}", "--confirm=m1", *options], catch_exceptions=False
    )
    assert result.exit_code == status, result.output
    return result.output


def refused(folder: Path, *options: str, status: int = 1) -> str:
    output = recover(folder, *options, status=status)
    assert Membership.load(folder).cluster == "old"
    assert {path.name for path in folder.iterdir()} == {"host.json", "lock", "raft"}
    return output


def write(folder: Path, key: bytes, value: bytes, moment: float = 0.0) -> None:
    (file,) = (folder / "raft").iterdir()
    meta, store = snapshot.load(str(file), file.read_bytes())
    store.apply(int(moment * 1000), commands.put(key, value))
    file.write_bytes(snapshot.dump(meta, store))


def test_nothing_changes_while_a_lost_machine_answers(folder: Path, other: socket.socket) -> None:
    probes.serving_members.return_value = {"m3"}
    assert "still answer: m3." in refused(folder, "--last-copy", CONFIRMATION)
    other.listen()
    assert "still answer: m2, m3." in refused(folder, CONFIRMATION)


def test_an_unusable_copy_changes_nothing_and_the_backups_are_named(folder: Path) -> None:
    output = refused(folder, "--last-copy", CONFIRMATION)
    assert "m1 has no usable copy: it is missing" in output and "cluster rebuild" in output
    assert "/backups may have newer backups, but cannot be read" in output


def test_a_copy_whose_ceph_alone_was_cut_off_is_refused_also_after_the_quorum_is_recovered(folder: Path) -> None:
    write(folder, STATUS, StorageStatus(Health.DEGRADED, members=(MemberStatus("m1", "m1", is_up=False),)).dump())
    assert LEFT_BEHIND in refused(folder, "--last-copy", CONFIRMATION)
    recover(folder)
    write(folder, STATUS, StorageStatus().dump())
    assert LEFT_BEHIND in recover(folder, "--last-copy", CONFIRMATION, status=1)


def test_the_last_copy_needs_the_confirmation(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LastCopy, "examine", Mock(return_value=""))
    output = refused(folder, "--last-copy", status=2)
    assert all(text in output for text in ("last contact", "cannot be undone", "providers' tokens", CONFIRMATION))


def test_a_later_confirmation_keeps_the_new_id(folder: Path) -> None:
    assert "volumes will stay unavailable" in recover(folder)
    cluster = Membership.load(folder).cluster
    assert read_lineage(folder, cluster).replaced == []
    assert "only voter" in recover(folder, status=1)
    recover(folder, CONFIRMATION)
    assert Membership.load(folder).cluster == cluster != "old"
    assert read_lineage(folder, cluster).replaced == ["old"]


@pytest.mark.parametrize("renames", range(5))
def test_a_crash_at_any_rename_is_repaired_by_a_second_run(folder: Path, renames: int) -> None:
    replace = os.replace
    left = iter(range(renames))

    def crashing(*paths: Path) -> None:
        if next(left, None) is None:
            raise KeyboardInterrupt
        replace(*paths)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "replace", crashing)
        recover(folder, CONFIRMATION, status=1)
    recover(folder, CONFIRMATION)
    membership = Membership.load(folder)
    store, config = read_state(folder, membership)
    assert config.voters == {"m1"} and CLUSTER in store.live
    lineage = read_lineage(folder, membership.cluster)
    assert lineage.first_cluster("m1", membership.cluster) == "old" != membership.cluster
    assert "old" in lineage.replaced


@pytest.mark.parametrize("start", ["[Container]\nImage=restic", "[Service]\nUser=nobody\nExecStart=/bin/true"])
def test_a_repository_that_an_operator_can_name_is_not_opened(folder: Path, start: str) -> None:
    unit = new_record(f"{start}\nEnvironment=RESTIC_REPOSITORY=/of-an-operator\n")
    write(folder, key_of(UNITS, "backup-sidecar.service"), unit.dump())
    assert "/of-an-operator" not in refused(folder, "--last-copy", CONFIRMATION)


def test_a_clock_that_was_once_ahead_does_not_postpone_the_last_contact(folder: Path) -> None:
    write(folder, b"/key", b"", time.time() + 300 * 86400)
    (folder / "lease").touch()
    os.utime(folder / "lease", (1000, 1000))
    recover(folder)
    assert read_lineage(folder, Membership.load(folder).cluster).recoveries[0].last_contact == 1000


@pytest.mark.parametrize(("behind_s", "is_warned"), [(3, False), (70, True)])
def test_a_store_that_fell_behind_before_the_last_contact_is_named(
    folder: Path, behind_s: int, is_warned: bool
) -> None:
    complete_at = time.time() - behind_s
    LeaseFile(folder / "lease").renew(3, 4, complete_at=complete_at)
    os.utime(folder / "lease", (complete_at + behind_s, complete_at + behind_s))
    output = recover(folder)
    assert f"last known to be complete: {stamp(complete_at)}" in output
    assert ("had fallen behind" in output) == is_warned
    assert read_lineage(folder, Membership.load(folder).cluster).recoveries[0].complete_at == complete_at


def test_a_cluster_with_a_quorum_is_told_how_to_give_up_the_other_copies(folder: Path, monkeypatch) -> None:
    monkeypatch.setattr("argosy.host.recovery.store._is_reachable", Mock(return_value=True))
    output = refused(folder, "--last-copy", CONFIRMATION)
    assert "machine remove --force" in output and "nothing is lost" not in output

    (file,) = (folder / "raft").iterdir()
    store, config = read_state(folder, Membership.load(folder))
    file.write_bytes(snapshot.dump(founding_meta(Config(frozenset({"m1"}), info=config.info)), store))
    monkeypatch.setattr(LastCopy, "examine", Mock(return_value=""))
    monkeypatch.setattr(LastCopy, "recover", Mock(return_value=folder))
    assert "only one copy" in recover(folder, "--last-copy", CONFIRMATION)
    assert Membership.load(folder).cluster == "old"


def test_the_age_of_the_survivor_and_the_volumes_of_the_lost_machines_are_named_first(folder: Path) -> None:
    (folder / "lease").touch()
    three_weeks_ago = time.time() - 21 * 86400
    os.utime(folder / "lease", (three_weeks_ago, three_weeks_ago))
    write(folder, key_of(VOLUMES, "m1", "shop.uploads"), VolumeCopy("m1", ()).dump())
    write(folder, key_of(VOLUMES, "m2", "shop.db"), VolumeCopy("m2", ()).dump())
    warnings = recover(folder).partition("keys at revision")[0]
    assert "last contact of m1 with the others" in warnings and "out of contact for 21 days" in warnings
    assert "only copy of shop.db\n" in warnings


def test_beside_a_running_host_it_says_how_to_stop_that(folder: Path) -> None:
    lock = lock_directory(folder)
    try:
        assert "systemctl stop argosy" in refused(folder)
    finally:
        os.close(lock)


def test_a_backup_is_dated_by_its_data(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    series = catalog.series_of("shop")
    data = Snapshot(id="a", time=1000.0, volume="shop.db", is_complete=True, series=series)
    tags = tuple(catalog.manifest_tags(1, [data], omits_data=False))
    manifest = Snapshot(id="b", time=1139.0, volume=catalog.MANIFEST, is_complete=True, series=series, tags=tags)
    monkeypatch.setattr("argosy.host.recovery.backups._list", Mock(return_value=[data, manifest]))
    assert f"b in /backups, with data of {show.stamp(1000.0)}" in refused(folder, "--last-copy")


def test_a_log_with_a_command_of_a_later_version_is_refused_and_kept(folder: Path) -> None:
    with World(1) as world:
        machine = SimMachine(world, "m1", Mock())
        machine.start()
        disk = machine.disk
        entry = (1, EntryKind.COMMAND, bytes(STAMP_BYTES) + encode([f"{CHECKED}later", 1, "swap", b"a", b"b"]))
        Journal(disk, 4096).write(HardState(1, ""), 2, [entry], Mock())
        world.run(1)
        for name in disk.list():
            (folder / "raft" / name).write_bytes(disk.read(name))
    files = {path: path.read_bytes() for path in (folder / "raft").iterdir()}
    assert "entry 2 of the store's log has a command 'swap'" in refused(folder, CONFIRMATION)
    assert {path: path.read_bytes() for path in (folder / "raft").iterdir()} == files


def test_surviving_volumes_are_named_with_the_command_that_keeps_them(folder: Path) -> None:
    for machine, volume in ("m1", "shop.rows"), ("m2", "shop.up"), ("m1", "blog.db"), ("m2", "wiki.db"):
        write(folder, key_of(VOLUMES, machine, volume), VolumeCopy(machine, ()).dump())
    output = recover(folder)
    assert "have survived: shop.rows. " in output
    assert "only the lost ones: 'argosy volume restore shop.up --machine m1'\n" in output
    assert "cluster takeover" not in output
