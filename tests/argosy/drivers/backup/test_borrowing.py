"""Backups that read unchanged files from the live volume, with the real restic on real file systems."""

from __future__ import annotations

import mmap
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from argosy.drivers.backup import borrowing, capture, loans, mounts, repository
from argosy.drivers.backup.mirror import Mirror, Pass
from argosy.drivers.backup.tree import Entry, walk
from argosy_core.rules.backups import readings
from argosy_core.rules.backups.jobs import NotCaptured, Unsafe
from argosy_core.rules.backups.notes import Fact
from tests.previous import python_for, unpack_previous

from .machine import MIB, Machine, each_restic, machine, saved
from .writers import needs_root, number

__all__ = ["each_restic", "machine"]

pytestmark = [
    pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge."),
    needs_root,
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]
Change = Callable[[Path], object]


class Site:
    """A machine whose volume ``a`` has 12 MiB of uploads, and a record of what restic is asked to do."""

    def __init__(self, machine: Machine, patch: pytest.MonkeyPatch) -> None:
        self.machine = machine
        self.volume = machine.lib / "a"
        #: What happens after the pause: just before each upload.
        self.changes: list[Change] = []
        #: For each upload, whether restic had to read all files, and the bytes of the temporary copies.
        self.forced: list[bool] = []
        self.copied: list[int] = []
        self.pauses = 0
        self._save_files = repository.save_files
        self._paused = capture.paused
        patch.setattr(capture, "paused", self._pause)
        patch.setattr(repository, "save_files", self._save)
        patch.setattr(loans, "WRITE_S", 0.0)
        # Each new disk has the same inode numbers, so a file that another test has mapped would be copied here.
        patch.setattr(capture, "all_processes", lambda: {os.getpid(), *machine.pids})

    def fill(self, kind: str = "ext4", mib: int = 64) -> Site:
        if kind != "tmpfs":
            self.machine.use_disk(kind, mib)
        (self.volume / "2026").mkdir()
        for name in "xyz":
            (self.volume / "2026" / name).write_bytes(os.urandom(4 * MIB if kind != "tmpfs" else MIB))
        return self

    def _pause(self, base: Path, limit: float) -> object:
        self.pauses += 1
        return self._paused(base, limit)

    def _save(self, folder: str, options: list[str], check: Callable[[], None]) -> str:
        if self.changes:
            self.outside(self.changes.pop(0))
        self.forced.append("--force" in options)
        copies = f"/proc/{os.getpid()}/root{self.machine.lib}"
        trees = Path(copies).glob(".*/tree")
        self.copied.append(sum(file.stat().st_size for tree in trees for file in tree.rglob("*") if file.is_file()))
        return self._save_files(folder, options, check)

    def outside(self, change: Change) -> None:
        """Change the volume in the namespace of the application."""
        change(Path(f"/proc/{os.getpid()}/root{self.volume}"))

    def pauses_with(self, *changes: Change) -> int:
        """Make a backup, which must be safe, and return the number of its pauses."""
        self.changes = list(changes)
        self.pauses = 0
        assert self.machine.back_up() == 0
        assert all(one.is_safe for one in saved())
        return self.pauses

    def back_up(self, **options: object) -> None:
        """Make a backup, which must be safe and equal to the volume as it is afterwards."""
        assert self.machine.back_up(**options) == 0
        assert all(one.is_safe for one in saved())
        assert contents(self.machine.restored(saved()[-1])) == contents(self.volume)


@pytest.fixture
def site(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(machine, monkeypatch)


def contents(folder: Path) -> dict[str, object]:
    found = {}
    for path in folder.rglob("*"):
        info = path.lstat()
        data = hash(path.read_bytes()) if path.is_file() else None
        found[str(path.relative_to(folder))] = (data, info.st_mode, info.st_uid, info.st_mtime_ns, os.listxattr(path))
    return found


def inodes(folder: Path) -> dict[str, tuple[int, ...]]:
    opened = os.open(folder, os.O_DIRECTORY)
    try:
        files = [(path, info) for path, _, _, info in walk(opened) if (folder / path).is_file()]
    finally:
        os.close(opened)
    return {path: (info.st_ino, info.st_nlink, info.st_ctime_ns, info.st_atime_ns) for path, info in files}


def bytes_read() -> int:
    """The bytes that this process and its ended children have read."""
    return int(Path("/proc/self/io").read_text().split()[1])


def overwrite(volume: Path) -> None:
    """Change a file, but neither its size nor its modification time."""
    before = (volume / "2026/x").stat()
    with (volume / "2026/x").open("r+b") as file:
        file.write(os.urandom(8))
    os.utime(volume / "2026/x", ns=(before.st_atime_ns, before.st_mtime_ns))


def write_through_mapping(volume: Path) -> None:
    with (volume / "2026/x").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        assert mapping[:8]  # A page that was read first must still report the write.
        mapping[:8] = os.urandom(8)


def replace(volume: Path) -> None:
    (volume / "new").write_bytes(os.urandom(4 * MIB))
    shutil.copystat(volume / "2026/x", volume / "new")
    (volume / "new").replace(volume / "2026/x")


CHANGES: dict[str, Change] = {
    "same size and mtime": overwrite,
    "mmap": write_through_mapping,
    "replaced": replace,
    "renamed": lambda volume: (volume / "2026/x").rename(volume / "moved"),
    "deleted": lambda volume: (volume / "2026/x").unlink(),
}


@pytest.mark.usefixtures("each_restic")
def test_unchanged_uploads_are_not_copied_need_no_room_and_are_read_once(site: Site) -> None:
    site.fill()
    (site.volume / "2026/film").write_bytes(os.urandom(24 * MIB))
    os.link(site.volume / "2026/x", site.volume / "same")
    os.chown(site.volume / "2026/y", 33, 33)
    os.setxattr(site.volume / "2026/y", "user.kind", b"photo")
    site.machine.start_writer()
    assert shutil.disk_usage(site.volume).free < 24 * MIB
    before = inodes(site.volume / "2026")
    assert site.machine.back_up() == 0
    (site.volume / "new").write_bytes(b"upload")
    read = bytes_read()
    assert site.machine.back_up() == 0
    assert bytes_read() - read < 20 * MIB
    assert inodes(site.volume / "2026") == before
    assert site.forced == [True, False] and max(site.copied) < 100
    assert [one.is_safe for one in saved()] == [True, True]
    restored = site.machine.restored(saved()[-1])
    assert contents(restored / "2026") == contents(site.volume / "2026")
    assert (restored / "same").samefile(restored / "2026/x") and (restored / "new").read_bytes() == b"upload"


@pytest.mark.parametrize(("kind", "mib"), [("ext4", 64), ("xfs", 320), ("btrfs", 256)])
def test_each_change_between_two_backups_is_saved(site: Site, kind: str, mib: int) -> None:
    site.fill(kind, mib).back_up()
    for name in ("same size and mtime", "mmap", "replaced", "renamed"):
        CHANGES[name](site.volume)
        site.back_up()
    assert site.forced == [True, False, False, False, False] and not any(site.copied)


def test_writes_to_a_dirty_mapped_page_are_saved_although_they_change_no_time(site: Site) -> None:
    site.fill().back_up()
    with (site.volume / "2026/x").open("r+b") as file:
        mapping = mmap.mmap(file.fileno(), 0)
        duplicates = [one for one in Path("/proc/self/fd").iterdir() if one.exists() and one.samefile(file.name)]
    with mapping, open(os.devnull) as nothing:
        for duplicate in duplicates:  # Python keeps the file open, which a program need not do.
            if duplicate.exists() and duplicate.samefile(file.name):
                os.dup2(nothing.fileno(), int(duplicate.name))
        for text in (b"first...", b"second.."):
            mapping[:8] = text
            site.back_up()
        mapping[:8] = b"third..."
    site.back_up()
    assert site.copied == [0, 4 * MIB, 4 * MIB, 0]


@pytest.mark.parametrize("change", CHANGES.values(), ids=list(CHANGES))
def test_a_change_after_the_pause_repeats_the_backup(site: Site, change: Change) -> None:
    site.fill().changes = [change]
    site.back_up()
    assert site.forced == [True, False] and site.copied[-1] <= 4 * MIB and len(saved()) == 1
    site.back_up()


def test_a_deletion_before_the_mounts_repeats_the_backup(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    read = mounts.read_with_loans

    def after_deletion(*arguments: object) -> object:
        (site.volume / "2026/x").unlink(missing_ok=True)
        return read(*arguments)

    monkeypatch.setattr(mounts, "read_with_loans", after_deletion)
    site.fill().back_up()
    assert site.copied == [0]


def test_new_files_and_renamed_folders_after_the_pause_are_not_in_the_backup(site: Site) -> None:
    site.fill().changes = [lambda volume: ((volume / "2026/late").touch(), (volume / "2026").rename(volume / "old"))]
    before = contents(site.volume)
    assert site.machine.back_up() == 0
    (backup,) = saved()
    assert backup.is_safe and contents(site.machine.restored(backup)) == before and site.copied == [0]


def test_a_volume_that_keeps_changing_is_copied_and_fits_the_other_volume(site: Site) -> None:
    site.fill().machine.start_writer()
    (site.volume / "2026/w").write_bytes(os.urandom(2 * MIB))
    site.changes = [lambda volume, name=name: (volume / "2026" / name).unlink() for name in "xyz"]
    assert site.machine.back_up("ab") == 0
    assert [one.is_safe for one in saved()] == [True, True] and site.copied[2] >= 6 * MIB and site.pauses == 3
    a, b = map(site.machine.restored, sorted(saved(), key=lambda one: one.volume))
    assert sorted(os.listdir(a / "2026")) == ["w", "z"] and number(a / "n") - number(b / "n") in (0, 1)


def delete_one(folder: str) -> Change:
    return lambda volume: min((volume / folder).iterdir()).unlink()


def test_sessions_that_expire_during_each_backup_cost_no_safety_and_soon_no_second_pause(site: Site) -> None:
    site.fill()
    (site.volume / "film").write_bytes(os.urandom(24 * MIB))
    (site.volume / "sessions").mkdir()
    for name in range(20):
        (site.volume / f"sessions/{name}").write_text("visitor")
    assert shutil.disk_usage(site.volume).free < 24 * MIB
    assert [site.pauses_with(*[delete_one("sessions")] * 4) for _ in range(3)] == [2, 2, 1]
    assert max(site.copied) < MIB


def test_a_volume_that_loses_an_old_file_during_each_backup_is_soon_copied_at_once(site: Site) -> None:
    site.fill()
    (site.volume / "old").mkdir()
    for name in range(10, 30):
        (site.volume / f"old/{name}").write_bytes(os.urandom(MIB // 4))
    assert [site.pauses_with(*[delete_one("old")] * 4) for _ in range(3)] == [3, 3, 1]


def test_deletions_that_are_rare_do_not_make_later_backups_copy(site: Site) -> None:
    site.fill()
    (site.volume / "2026/zz").write_bytes(os.urandom(MIB // 2))
    for _ in range(2):
        assert (site.pauses_with(delete_one("2026")), site.pauses_with(), site.copied[-1]) == (2, 1, 0)


def test_a_spoiled_attempt_that_may_not_be_deleted_is_never_safe(site: Site) -> None:
    site.fill().changes = [overwrite]
    assert site.machine.back_up(keep=0) == 0
    assert [(one.is_complete, one.is_safe) for one in saved()] == [(False, False), (True, True)]


def test_a_backup_that_is_killed_before_its_check_is_unsafe_and_no_parent(site: Site, monkeypatch) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    site.fill()
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(borrowing.Borrowing, "_confirm", interrupt)
        site.machine.back_up()
    assert site.machine.back_up() == 0
    assert [one.is_safe for one in saved()] == [False, True] and site.forced == [True, True]


def test_all_is_read_after_a_week_a_reboot_or_damage(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.fill().back_up()
    plan = readings.plan
    for days in (6, 8, 9):
        monkeypatch.setattr(readings, "plan", lambda *given, days=days: plan(*given[:-1], time.time() + days * 86400))
        site.back_up()
    assert site.forced == [True, False, True, False]
    (site.machine.folder / "boot").write_text("another")
    monkeypatch.setattr(borrowing, "_BOOT_ID", site.machine.folder / "boot")
    site.back_up()
    repository.note_fact(saved()[-1].id, Fact.DAMAGED)
    assert site.machine.back_up() == 0 and site.forced[4:] == [True, True]


def test_all_is_read_if_the_parent_has_been_deleted_meanwhile(site: Site) -> None:
    site.fill().back_up()
    site.changes = [lambda _: repository.forget(saved())]
    site.back_up()
    assert site.forced == [True, False, True]


@pytest.mark.parametrize("kind", ["tmpfs", "ext2"])
def test_other_file_systems_are_copied_and_read_each_time(site: Site, kind: str) -> None:
    site.fill(kind).back_up()
    site.back_up()
    assert site.forced == [True, True] and min(site.copied) >= 3 * MIB


def test_a_database_is_copied_and_a_log_does_not_make_a_volume_one(site: Site) -> None:
    site.fill()
    for mode in ("r+b", "ab"):
        with (site.volume / "2026/x").open(mode):
            site.back_up()
    assert site.copied == [12 * MIB, 4 * MIB]


def test_files_beyond_the_limit_are_copied(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loans, "FILES_MAX", 2)
    site.fill().back_up()
    assert site.copied == [4 * MIB]


def test_a_lower_limit_of_mounts_is_respected(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.fill()
    present = len(Path("/proc/self/mountinfo").read_bytes().splitlines())
    (site.machine.folder / "limit").write_text(f"{present + 2}\n")
    monkeypatch.setattr(loans, "_MOUNT_MAX", site.machine.folder / "limit", raising=False)
    assert site.pauses_with() == 1 and site.copied == [12 * MIB]


def test_all_is_copied_if_files_cannot_be_mounted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError("no more mounts")

    monkeypatch.setattr(mounts, "_mount_file", refuse)
    site.fill().back_up()
    assert site.copied == [12 * MIB]
    assert [site.pauses_with(), site.pauses_with()] == [2, 1]


def test_a_pause_that_is_too_long_anyway_is_not_repeated(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.fill()
    with (site.volume / "2026/x").open("r+b") as file:
        monkeypatch.setattr(capture, "mapped_inodes", lambda _, inode=os.fstat(file.fileno()).st_ino: {inode})
    site.machine.back_up(max_pause=0.001)
    assert site.pauses == 1


def test_all_is_copied_if_a_late_change_makes_the_pause_too_long(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    catch_up = capture._catch_up
    copy_file = Mirror._copy

    def before_change(*given: object) -> None:
        catch_up(*given)
        overwrite(site.volume)

    def copy(self: Mirror, entry: Entry, inode: loans.Inode, how: Pass) -> bool:
        if how.is_paused and site.pauses == 1:
            raise NotCaptured(Unsafe.TOO_SLOW, "the file is large")
        return copy_file(self, entry, inode, how)

    monkeypatch.setattr(capture, "_catch_up", before_change)
    monkeypatch.setattr(Mirror, "_copy", copy)
    site.fill().back_up()
    assert site.copied == [12 * MIB]


def test_without_room_a_volume_that_keeps_changing_is_unsafe(site: Site) -> None:
    site.fill()
    (site.volume / "film").write_bytes(os.urandom(24 * MIB))
    site.changes = [lambda volume, name=name: (volume / "2026" / name).chmod(0o600) for name in "xyz"]
    assert site.machine.back_up() == Unsafe.NO_ROOM.status
    assert [one.unsafe for one in saved()] == [Unsafe.NO_ROOM.reason]


RESTORE = """
import os, sys
from fleet.backups import parts, volume_backups
from runners.restic import layout
from runners.volumes import restic
assert restic.__file__.startswith(os.getcwd())
repository = volume_backups.opened(sys.argv[1], {volume_backups.PASSWORD: b"p"})
latest = parts.files_for(restic.snapshots(repository, False), "/var/lib/a", "latest")
assert latest.is_safe
restic.restore(repository, latest.id, sys.argv[2], lambda: True, layout.of_snapshot(latest))
"""


def test_the_previous_release_restores_such_a_backup_as_safe(site: Site, tmp_path: Path) -> None:
    site.fill().back_up()
    site.changes = [overwrite]
    assert site.machine.back_up(keep=0) == 0
    previous = unpack_previous(tmp_path / "previous")
    command = [python_for(previous), "-c", RESTORE, site.machine.repository.address, tmp_path / "restored"]
    subprocess.run(command, cwd=previous, check=True)
    assert contents(tmp_path / "restored") == contents(site.volume)
