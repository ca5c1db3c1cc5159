"""Whole runs of a backup with the real restic and real writers; only the host process is a stand-in."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest

from argosy.drivers.backup import processes, repository, scratch
from argosy.drivers.backup.dumps import Dumps
from argosy.drivers.backup.job import BackupRun
from argosy.drivers.backup.mirror import Mirror, Pass
from argosy.drivers.backup.pause import Pause
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes.paths import VolumeLocator
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.jobs import MOMENT_TAG, BackupJob, Unsafe
from argosy_core.rules.backups.policy import Policy
from argosy_core.rules.volumes.writers import Writer
from kernel.ports.backups import UNKNOWN_INSTANT
from kernel.ports.protocols import VolumeError
from tests.waiting import wait_until

from .machine import MIB, Machine, machine, saved
from .writers import needs_root, number, python

__all__ = ["machine"]

pytestmark = [
    pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge."),
    needs_root,
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]


def reasons() -> list[str]:
    return [one.unsafe for one in saved()]


def test_volumes_are_of_one_instant_also_with_a_writer_that_starts_in_the_pause(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    machine.start_writer()
    include = Pause.include

    def then_start(pause: Pause, find: Callable[[], set[int]]) -> set[int]:
        found = include(pause, find)
        if len(machine.pids) == 1:
            machine.start_writer("late")
        return found

    monkeypatch.setattr(Pause, "include", then_start)
    assert machine.back_up("ab") == 0 and reasons() == ["", ""]
    a, b = map(machine.restored, saved())
    for name in ("n", "late"):
        assert number(b / name) > 0 and number(a / name) - number(b / name) in (0, 1)


def test_a_writer_that_is_no_unit_makes_the_backup_unsafe(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.pids.remove(machine.start_writer())
    update = Mirror.update

    def after_a_write(mirror: Mirror, how: Pass) -> str:
        before = number(machine.lib / "a/n")
        wait_until("a write", lambda: number(machine.lib / "a/n") > before)
        return update(mirror, how)

    monkeypatch.setattr(Mirror, "update", after_a_write)
    assert machine.back_up() == Unsafe.OTHER_WRITER.status and reasons() == [Unsafe.OTHER_WRITER.reason]


def test_unsafe_backups_are_made_and_do_not_displace_the_last_safe_one(machine: Machine) -> None:
    machine.start_writer()
    repository.ensure()
    subprocess.run(["restic", "backup", "-q", "--host=/var/lib/a", "."], cwd=machine.lib / "a", check=True)
    assert machine.back_up() == 0 and reasons() == [UNKNOWN_INSTANT, ""]
    taken_over = Policy(1, taken_over=int(time.time()), check_days=0)
    assert machine.back_up(policy=taken_over, max_pause=0.001) == Unsafe.TOO_SLOW.status
    (machine.lib / "a/large").write_bytes(b"x" * 12 * MIB)
    assert machine.back_up(keep=1) == Unsafe.NO_ROOM.status and reasons() == ["", Unsafe.NO_ROOM.reason]
    assert (machine.restored(saved()[-1]) / "large").stat().st_size == 12 * MIB


def test_a_volume_that_does_not_change_is_safe_without_room(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "all_processes", set)  # writers of other tests map the same inode number
    (machine.lib / "a/large").write_bytes(b"x" * 12 * MIB)
    assert machine.back_up() == 0 and reasons() == [""]


@pytest.mark.parametrize(("owner", "step"), [(Mirror, "update"), (repository, "save_files")])
def test_the_copy_gives_way_to_a_database_that_grows(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, owner: object, step: str
) -> None:
    machine.start_writer()
    (machine.lib / "a/rows").write_bytes(b"x" * 6 * MIB)
    real, free = getattr(owner, step), []

    def after_growth(*arguments: object) -> str:
        (machine.lib / "a/more").write_bytes(b"x" * 7 * MIB)
        try:
            return real(*arguments)
        finally:
            free.append(shutil.disk_usage(machine.lib).free)

    monkeypatch.setattr(owner, step, after_growth)
    assert machine.back_up() == Unsafe.NO_ROOM.status and reasons()[-1] == Unsafe.NO_ROOM.reason
    assert free[-1] > 1.8 * MIB


def test_only_the_copy_of_a_dead_backup_is_swept(machine: Machine) -> None:
    script = """if True:
        import pathlib, signal, sys
        from argosy.drivers.backup.scratch import Scratch
        from argosy.drivers.volumes.paths import VolumeLocator
        with VolumeLocator(None, sys.argv[2]).open("/var/lib/a") as volume:
            print(copy := Scratch(pathlib.Path(sys.argv[1]), volume), flush=True)
            signal.pause()"""
    with python(script, machine.folder, machine.lib):
        scratch.sweep(machine.folder)
        assert len(os.listdir(machine.lib)) == 3
    scratch.sweep(machine.folder)
    assert len(os.listdir(machine.lib)) == 2


def test_backups_of_one_writer_create_and_share_a_repository(machine: Machine) -> None:
    machine.start_writer()
    with ThreadPoolExecutor(2) as threads:
        assert list(threads.map(machine.back_up, "ab")) == [0, 0]
    assert reasons() == ["", ""] and len(os.listdir(machine.folder / "repository/keys")) == 1


def test_a_dump_replaces_the_files_unless_it_fails(machine: Machine) -> None:
    def failing() -> Iterator[bytes]:
        yield b"half" * MIB
        raise VolumeError("it has failed")

    (machine.lib / "a/rows").write_text("rows")
    machine.output = lambda: iter([b"whole"])
    assert machine.back_up() == 0
    machine.output = failing
    assert machine.back_up(keep=1) == 1
    dump, files = [one for one in saved() if one.is_safe]
    assert (dump.dump, files.dump) == ("db.service", "")
    dumps = Dumps()
    session = dumps.open(machine.repository, dump.id)
    assert (dumps.read(session, 0), dumps.read(session, 5)) == (b"whole", b"")
    for snapshot, offset in ((files.id, 0), (dump.id, 1)):
        with pytest.raises(VolumeError, match="the dump is incomplete"):
            dumps.read(dumps.open(machine.repository, snapshot), offset)


def test_a_series_has_empty_volumes_too_and_deletes_only_its_own_backups(machine: Machine) -> None:
    (machine.lib / "a/rows").write_text("rows")
    assert machine.back_up("ab") == machine.back_up("ab", series="app", keep=1) == 0
    assert [(one.volume[-1], one.series) for one in saved()] == [("a", ""), ("a", "app"), ("b", "app")]


def test_a_volume_that_a_driver_has_mounted_is_backed_up(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.start_writer()
    monkeypatch.setattr(VolumeLocator, "_directory", lambda *_: (str(machine.lib), False))
    job = BackupJob(("disk",), machine.repository.address, max_pause=600)
    assert BackupRun(job, machine.folder, VolumeLocator(Engine("unix:///nowhere"), "/"), machine).run() == 0
    assert sorted(os.listdir(machine.restored(*saved()))) == ["a", "b"]


def test_a_backup_returns_its_snapshot_when_the_storage_is_about_to_fill_up(machine: Machine) -> None:
    (machine.lib / "a/table").write_bytes(os.urandom(MIB))
    snapshots = Mock(sizes=lambda volumes: dict.fromkeys(volumes, MIB), mount=lambda _: str(machine.lib / "a"))
    snapshots.check_room.side_effect = VolumeError("no room")
    assert (
        BackupRun(BackupJob(("db",), machine.repository.address), machine.folder, None, machine, snapshots).run() == 1
    )
    snapshots.release.assert_called_once_with(["db"])
    assert saved() == []


@pytest.mark.parametrize("exists", [True, False])
def test_a_backup_reads_the_snapshots_of_its_moment_if_they_still_exist(machine: Machine, exists: bool) -> None:
    moment = "backup-abc-20200102T030405Z"
    (machine.lib / "a/table").write_bytes(b"rows")
    snapshots = Mock(sizes=lambda volumes: dict.fromkeys(volumes, MIB), mount=lambda _: str(machine.lib / "a"))
    snapshots.adopt.side_effect = None if exists else VolumeError("no such snapshot")
    job = BackupJob(("db",), machine.repository.address, series="app-shop", moment=moment)
    assert BackupRun(job, machine.folder, None, machine, snapshots).run() == 0
    (made,) = saved()
    assert (MOMENT_TAG + moment in made.tags, made.time == 1577934245, snapshots.take.called) == (
        exists,
        exists,
        not exists,
    )
    snapshots.release.assert_called_once_with(["db"])


def test_a_file_that_cannot_be_read_fails_the_backup(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    (machine.lib / "a/closed").touch(0)
    (machine.lib / "a/rows").touch()
    wrapper, drop = machine.folder / "restic", "--bounding-set=-dac_override,-dac_read_search"
    wrapper.write_text(f'#!/bin/sh\nexec setpriv {drop} {shutil.which("restic")} "$@"\n')
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", str(machine.folder), prepend=":")
    assert machine.back_up() == 1 and [one.is_safe for one in saved()] == [False]


def test_a_dump_that_is_far_larger_than_its_volume_fails(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.drivers.backup.job.DUMP_BYTES", 1)
    machine.output = lambda: iter([bytes(MIB)] * 10)
    for size, status, dumps in ((1, 1, [""]), (MIB, 0, ["", "db.service"])):
        (machine.lib / "a/rows").write_bytes(b"x" * size)
        assert machine.back_up() == status
        assert [one.dump for one in saved() if one.is_safe] == dumps


def test_an_interrupted_restic_leaves_no_lock_for_other_machines_to_wait_for(machine, monkeypatch):
    def locks():
        return list(Path(machine.repository.address).glob("locks/" + "?" * 64))

    def failing():
        wait_until("restic has its lock", locks)
        raise VolumeError("the dump has failed")

    monkeypatch.setattr("argosy.drivers.restic.process._STOP_S", 0)
    repository.ensure()
    with pytest.raises(VolumeError, match="the dump has failed"):
        repository.save_dump(failing, [])
    assert locks() == []


def test_backups_after_a_failed_migration_are_marked_and_push_out_no_other(machine: Machine, monkeypatch):
    (machine.lib / "a/rows").write_text("whole")
    assert machine.back_up(keep=1) == 0
    monkeypatch.setattr(machine, "writers", lambda *_: {"/var/lib/a": [Writer("db.service", failed_migration=2)]})
    (machine.lib / "a/rows").write_text("torn")
    assert machine.back_up(keep=1) == 0
    assert ["failed migration" in backups.warning(one) for one in saved()] == [False, True]
