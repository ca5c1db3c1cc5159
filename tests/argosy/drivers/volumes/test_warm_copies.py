"""A standby's copies with the real restic, on a tmpfs.  A volume from a copy is compared with a full restore."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from argosy.drivers.backup.scratch import Scratch
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.restic import reuse
from argosy.drivers.volumes import manifest, restic, warm_copies
from argosy.drivers.volumes.attributes import attributes_of
from argosy.drivers.volumes.paths import VolumeLocator
from argosy_core.rules import disk_limits
from kernel.ports.protocols import NoRoomForCopy, Room, VolumeError
from tests.restic import OLDEST, wrapper_folder

from ..backup.writers import needs_root
from .standby import OPERATION, A, B, Standby, standby

pytestmark = needs_root
__all__ = ["standby"]
MIB = 2**20


def described(folder: Path) -> dict[str, tuple]:
    """All that a restore must get right."""
    found = {}
    inodes: dict[int, Path] = {}
    for path in sorted([folder, *folder.rglob("*")]):
        info = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(info.st_mode) else path.is_symlink() and path.readlink()
        first = inodes.setdefault(info.st_ino, path.relative_to(folder))
        names = info.st_nlink if stat.S_ISREG(info.st_mode) else 0
        is_sparse = info.st_blocks * 512 < info.st_size // 2 and info.st_size > MIB
        times = 0 if path == folder else info.st_mtime_ns
        metadata = info.st_mode, info.st_uid, info.st_gid, times, attributes_of(str(path))
        found[str(path.relative_to(folder))] = (*metadata, hash(content), first, names, is_sparse)
    return found


def overwrite(path: Path, offset: int = 0) -> None:
    """Change some bytes, and neither the size nor the time."""
    info = path.stat()
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(os.urandom(8))
    os.utime(path, ns=(info.st_atime_ns, info.st_mtime_ns))


def fill(data: Path, outside: Path) -> None:
    for name in ("becomes-file", "becomes-link", "kept"):
        (data / name).mkdir()
        (data / name / "inner").write_text(name)
    for name in ("same-stamp", "mode", "attribute", "deleted", "becomes-folder", "joined", "parted", "b\udcff", "w[*]"):
        (data / name).write_text("sixteen letters.")
    (data / "rows").write_bytes(os.urandom(6 * MIB))
    os.link(data / "rows", data / "rows-again")
    os.link(data / "parted", data / "parted-2")
    shutil.copy2(data / "joined", data / "joined-2")
    for name in ("attribute", "kept", "."):
        os.setxattr(data / name, "user.old", b"1")
    (data / "was-link").symlink_to(outside)
    (data / "odd-link").symlink_to("\udcfe")
    os.mkfifo(data / "was-pipe")
    for name in ("sparse", "sparse-changed"):
        (data / name).write_text("sixteen letters.")
        os.truncate(data / name, 4 * MIB)


def change(data: Path, outside: Path) -> None:
    for name in ("same-stamp", "rows", "sparse-changed", "b\udcff"):
        overwrite(data / name)
    os.chown(data / "mode", 12, 34)
    (data / "mode").chmod(0o4710)
    for name in ("attribute", "kept", "."):
        os.removexattr(data / name, "user.old")
    for name in ("attribute", "."):
        os.setxattr(data / name, "user.new", b"2")
    for name in ("deleted", "becomes-folder", "was-link", "was-pipe", "joined-2", "parted-2"):
        (data / name).unlink()
    for name in ("becomes-file", "becomes-link"):
        shutil.rmtree(data / name)
    for name in ("becomes-folder", "was-link"):
        (data / name).mkdir()
        (data / name / "inner").write_text("new")
    for name in ("becomes-file", "was-pipe"):
        (data / name).write_text("new")
    (data / "becomes-link").symlink_to(outside)
    os.link(data / "joined", data / "joined-2")
    shutil.copy2(data / "parted", data / "parted-2")
    os.chown(data, 56, 78)
    data.chmod(0o750)


@pytest.mark.parametrize("way", ["update and adopt", "fetch"])
def test_a_volume_from_a_copy_equals_a_full_restore(standby: Standby, tmp_path: Path, way: str) -> None:
    (outside := tmp_path / "outside").mkdir()
    (outside / "inner").write_text("not yours")
    before = described(outside)
    fill(standby.source(A), outside)
    standby.update(standby.back_up(A))
    change(standby.source(A), outside)
    second = standby.back_up(A)
    if way == "fetch":
        volume = standby.restore(second)
    else:
        standby.update(second)
        volume = standby.restore(second, adopts=True)
    from_copy = described(volume)
    assert standby.copies.begun() == []
    standby.port.delete(A)
    assert from_copy == described(standby.restore(second)) == described(standby.source(A))
    assert described(outside) == before


def test_only_what_has_changed_is_fetched(standby: Standby, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first backup's data is gone from the repository, except for what the copy cannot have."""
    data = standby.source(A)
    for name in ("rows", "log-1", "upload"):
        (data / name).write_bytes(os.urandom(10 * MIB if name == "rows" else MIB))
    standby.update(standby.back_up(A))
    old_packs = standby.packs()
    overwrite(data / "rows", 10 * MIB - 8)
    (data / "log-1").rename(data / "log-2")
    (data / "new").write_text("new")
    second = standby.back_up(A)
    for pack in old_packs:
        pack.unlink()
    standby.update(second)
    monkeypatch.delattr(restic, "restore")  # A current copy is verified without it.
    assert described(standby.restore(second)) == described(data)


def test_a_damaged_copy_is_repaired_by_a_fetch_and_refused_without_one(standby: Standby) -> None:
    data = standby.source(A)
    for name in ("rows", "lost", "cut"):
        (data / name).write_bytes(os.urandom(10 * MIB if name == "rows" else 100))
    standby.update(backup := standby.back_up(A))
    files = standby.copies.shelf.read()[A].files
    overwrite(files / "rows", 5 * MIB)
    with pytest.raises(VolumeError, match="is damaged: '/rows' has changed"):
        standby.restore(backup, adopts=True)
    (files / "rows").rename(files.parent / "rows")
    with pytest.raises(VolumeError, match="is damaged: '/rows' is missing"):
        standby.restore(backup, adopts=True)
    (files.parent / "rows").rename(files / "rows")
    (files / "lost").rename(files / "stray")
    os.truncate(files / "cut", 1)
    assert described(standby.restore(backup)) == described(data)


def test_an_unreadable_backup_changes_no_copy(standby: Standby, tmp_path: Path) -> None:
    fill(standby.source(A), tmp_path)
    (standby.source(B) / "rows").write_text("first")
    first = [standby.back_up(A), standby.back_up(B)]
    standby.update(*first)
    finished, expected = standby.copies.finished(), described(standby.source(A))
    change(standby.source(A), tmp_path)
    readable = standby.back_up(A)
    packs = standby.packs()
    (standby.source(B) / "rows").write_bytes(os.urandom(MIB))
    unreadable = standby.back_up(B)
    max(standby.packs() - packs, key=os.path.getsize).unlink()
    snapshots = set(tmp_path.glob("repository/snapshots/*"))
    with pytest.raises(VolumeError, match="restic"):
        standby.update(readable, unreadable)
    assert set(tmp_path.glob("repository/snapshots/*")) == snapshots
    with pytest.raises(VolumeError, match="damaged"):
        standby.restore(unreadable)
    assert standby.copies.finished() == finished
    shutil.rmtree(tmp_path / "repository")
    assert described(standby.restore(first[0], adopts=True)) == expected
    assert (standby.restore(first[1], adopts=True) / "rows").read_text() == "first"


class Killed(BaseException):
    """Nothing catches it."""


@pytest.mark.thorough("four variants of the test of an unreadable backup")
@pytest.mark.parametrize(
    ("module", "step"), [(reuse, "_detach"), (manifest, "save"), (warm_copies.Shelf, "write"), (None, "tidy")]
)
def test_a_killed_update_leaves_one_whole_version(standby: Standby, tmp_path: Path, module: object, step: str) -> None:
    fill(data := standby.source(A), tmp_path)
    standby.update(first := standby.back_up(A))
    states = {first.snapshot: described(data)}
    change(data, tmp_path)
    second = standby.back_up(A)
    states[second.snapshot] = described(data)

    def kill(*_: object) -> None:
        if module is not None or standby.copies.finished()[0].snapshot == second.snapshot:
            raise Killed

    with pytest.MonkeyPatch.context() as patch, pytest.raises(Killed):
        patch.setattr(module or warm_copies.Shelf, step, kill)
        standby.update(second)
    (finished,) = standby.copies.finished()
    assert finished.snapshot == (first if module else second).snapshot
    standby.port.prepare(A, OPERATION, Room(0))
    standby.port.adopt(A, OPERATION, finished.snapshot)
    (staged,) = standby.disk.glob("lib/.*/ready")
    assert without_names(described(staged)) == without_names(states[finished.snapshot])
    standby.port.discard(A, OPERATION)
    standby.update(second)
    assert described(standby.restore(second, adopts=True)) == states[second.snapshot]


def without_names(files: dict[str, tuple]) -> dict[str, tuple]:
    """The copy still has links to the files."""
    return {path: (*facts[:-2], facts[-1]) for path, facts in files.items()}


def test_an_interrupted_first_copy_resumes(standby: Standby, monkeypatch: pytest.MonkeyPatch) -> None:
    (standby.source(A) / "rows").write_bytes(os.urandom(MIB))
    backup = standby.back_up(A)
    with monkeypatch.context() as patch, pytest.raises(Killed):
        patch.setattr(manifest, "save", lambda *_: (_ for _ in ()).throw(Killed))
        standby.update(backup)
    assert (standby.copies.finished(), standby.copies.begun()) == ([], [A])
    max(standby.packs(), key=os.path.getsize).unlink()
    standby.update(backup)
    assert described(standby.restore(backup, adopts=True)) == described(standby.source(A))


def test_a_restore_stops_the_update_and_keeps_the_next_one_away(standby: Standby, monkeypatch) -> None:
    (standby.source(A) / "rows").write_text("first")
    standby.update(first := standby.back_up(A))
    (standby.source(A) / "rows").write_text("second")
    second = standby.back_up(A)
    has_begun, errors = threading.Event(), []

    def forever(*arguments: Callable[[], None]) -> None:
        has_begun.set()
        while not threading.Event().wait(0.02):
            arguments[4]()

    def update() -> None:
        with pytest.raises(VolumeError) as error:
            standby.update(second)
        errors.append(str(error.value))

    monkeypatch.setattr(restic, "refresh", forever)
    (thread := threading.Thread(target=update, daemon=True)).start()
    assert has_begun.wait(120)
    standby.port.prepare(A, OPERATION, Room(0))
    standby.port.fetch(A, OPERATION, standby.repository, first.snapshot)
    thread.join()
    update()
    assert errors == ["the update of the copy has given way to other work", f"a restore is using the copy of {A}"]
    assert standby.copies.give_way(2**60) == []


def test_an_update_is_in_nobodys_way(standby: Standby, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (standby.source(A) / "rows").write_text("rows")
    backup = standby.back_up(A)
    (spy := tmp_path / "bin/restic").parent.mkdir()
    spy.write_text(f'#!/bin/sh\necho $(nice) $(ionice) "$@" >> {tmp_path}/calls\nexec {shutil.which("restic")} "$@"\n')
    spy.chmod(0o755)
    monkeypatch.setenv("PATH", str(spy.parent), prepend=":")
    standby.update(backup)
    calls = (tmp_path / "calls").read_text().splitlines()
    assert calls and all(int(call.split()[0]) >= 10 and "prio 7" in call and "--no-lock" in call for call in calls)
    assert stat.S_IMODE(Path(standby.copies.shelf.read()[A].folder).parent.stat().st_mode) == 0o700
    assert standby.copies.shelf.cache.is_dir()
    monkeypatch.setattr(warm_copies, "CACHE_BYTES_MAX", 1)
    standby.update(backup)
    assert not standby.copies.shelf.cache.exists()


def test_the_copy_of_a_lost_volume_does_not_give_way(standby: Standby) -> None:
    (standby.source(A) / "rows").write_text("rows")
    standby.update(backup := standby.back_up(A))
    standby.copies.shelf.protect()
    assert standby.copies.give_way(2**60) == []
    standby.update(backup)  # The machine is a standby again.
    assert standby.copies.give_way(2**60) == [A]


def test_an_old_restic_keeps_no_copy_and_restores_in_full(standby: Standby, monkeypatch: pytest.MonkeyPatch) -> None:
    (standby.source(A) / "old").write_text("old")
    standby.update(standby.back_up(A))
    (standby.source(A) / "old").rename(standby.source(A) / "new")
    second = standby.back_up(A)
    monkeypatch.setenv("PATH", str(wrapper_folder(OLDEST)), prepend=":")
    with pytest.raises(VolumeError, match=r"has restic 0\.14, and copies need 0\.17"):
        standby.update(second)
    assert os.listdir(standby.restore(second)) == ["new"]


def test_copies_keep_the_reserve_and_give_way(standby: Standby, monkeypatch: pytest.MonkeyPatch) -> None:
    """The disk has 40 MiB."""
    monkeypatch.setattr(disk_limits, "warm_copy_reserve", lambda _: 10 * MIB)
    (standby.source(A) / "rows").write_bytes(os.urandom(22 * MIB))
    (standby.source(B) / "rows").write_bytes(os.urandom(9 * MIB))
    first, other = standby.back_up(A), standby.back_up(B)
    with pytest.raises(NoRoomForCopy, match=r"needs 3\d.* are free, and 10.* must stay free"):
        standby.update(first, other)
    assert standby.copies.begun() == []
    standby.update(first)
    overwrite(standby.source(A) / "rows")
    with pytest.raises(NoRoomForCopy):
        standby.update(standby.back_up(A))
    assert standby.copies.give_way() == [] and standby.copies.finished()[0].snapshot == first.snapshot
    assert standby.port.prepare(A, OPERATION, Room(22 * MIB)) and standby.copies.finished()
    standby.port.discard(A, OPERATION)

    def back_up_here() -> None:
        with VolumeLocator(Engine("unix:///nowhere"), str(standby.disk / "lib")).open(B, create=True) as volume:
            scratch = Scratch(standby.base, volume)
            scratch.check_room(30 * MIB)
            scratch.close()

    def fill_the_disk() -> None:
        subprocess.run(["fallocate", "--length=10M", standby.disk / "other"], check=True)
        assert standby.copies.give_way() == [A]

    for need in (back_up_here, lambda: standby.port.prepare(B, OPERATION, Room(30 * MIB)), fill_the_disk):
        standby.update(first)
        need()
        assert standby.copies.begun() == []


def test_an_update_ends_when_others_take_the_room(standby: Standby, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_limits, "warm_copy_reserve", lambda _: 10 * MIB)
    (standby.source(A) / "rows").write_text("rows")
    backup = standby.back_up(A)

    def forever(*arguments: Callable[[], None]) -> None:
        subprocess.run(["fallocate", "--length=35M", standby.disk / "other"], check=True)
        while not threading.Event().wait(0.02):
            arguments[4]()

    monkeypatch.setattr(restic, "refresh", forever)
    with pytest.raises(NoRoomForCopy):
        standby.update(backup)
    assert standby.copies.begun() == []
