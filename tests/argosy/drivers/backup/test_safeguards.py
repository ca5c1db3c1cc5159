"""What ``--in-place`` proves before it deletes, and what a failed read leaves behind, with the real restic."""

from __future__ import annotations

import io
import os
import shutil
import signal
import subprocess
import tarfile
import time
from contextlib import contextmanager

import pytest

from argosy.drivers.backup import integrity, repository
from argosy.drivers.restic import process
from argosy_core.rules.backups import expiry
from argosy_core.rules.backups.jobs import Flaw
from argosy_core.rules.storage.snapshots import KEPT_S
from kernel.ports.protocols import VolumeError

from . import test_integrity
from .machine import MIB, each_restic, machine, saved
from .restoring import VOLUME, Restores, contents, place_of
from .test_integrity import CHECKED, flip

__all__ = ["each_restic", "machine"]
pytestmark = test_integrity.pytestmark


@pytest.fixture
def restores(machine) -> Restores:
    for year in ("2023", "2024", "2025"):
        (machine.lib / "a" / year).mkdir()
        (machine.lib / "a" / year / "p").write_bytes(os.urandom(1000))
    return Restores(machine)


def back_up(machine, **options) -> str:
    assert machine.back_up(**options) == 0
    return saved()[-1].id


def interpose(machine, monkeypatch, case: str) -> None:
    """Put a script before restic, which has one branch of a ``case`` for its arguments."""
    script = machine.folder / "bin/restic"
    script.parent.mkdir()
    script.write_text(f'#!/bin/sh\nreal={shutil.which("restic")}\ncase "$*" in {case} ;; *) exec $real "$@" ;; esac\n')
    script.chmod(0o755)
    monkeypatch.setenv("PATH", str(script.parent), prepend=":")


def test_an_unreadable_folder_is_named_and_its_backup_marked(machine, each_restic, restores):
    snapshot = back_up(machine)
    flip(*place_of(snapshot, "/2024"))
    assert restores.fetch(snapshot, "/2023") == contents(restores.data / "2023")
    assert not saved()[0].is_damaged
    with pytest.raises(VolumeError, match="is damaged: the folder /2024 cannot be read: restic: [^{]*$"):
        restores.fetch(snapshot, "/")
    assert saved()[0].is_damaged


@pytest.mark.parametrize("harm", [flip, lambda file, _: file.unlink()], ids=["flipped", "removed"])
def test_a_damaged_way_back_ends_the_restore_until_a_backup_repairs_it(
    machine, each_restic, restores, monkeypatch, harm
):
    monkeypatch.setattr(integrity, "SMALL_BYTES", 0)  # Otherwise each check reads everything anyway.
    first = back_up(machine)
    (restores.data / "contract").write_bytes(os.urandom(1000))
    harm(*place_of(back_up(machine, policy=CHECKED), "/contract"))
    present = contents(restores.data)
    with pytest.raises(VolumeError, match="no way back"):
        restores.in_place(first)
    assert contents(restores.data) == present and saved()[-1].is_damaged
    assert machine.back_up(policy=CHECKED) == Flaw.REPAIRED.status
    assert not any(one.is_damaged for one in saved())
    restores.in_place(restores.in_place(first))
    assert contents(restores.data) == present


def test_an_empty_volume_has_a_way_back_too(machine, each_restic, restores):
    snapshot = back_up(machine)
    for folder in restores.data.iterdir():
        shutil.rmtree(folder)
    restores.data.chmod(0o750)
    way_back = restores.in_place(snapshot)
    assert way_back and contents(restores.data)
    restores.in_place(way_back)
    assert not contents(restores.data) and restores.data.stat().st_mode & 0o777 == 0o750


def test_an_empty_volume_is_restored_from_a_repository_that_takes_no_backup(machine, restores, monkeypatch):
    snapshot = back_up(machine)
    wanted = contents(restores.data)
    for folder in restores.data.iterdir():
        shutil.rmtree(folder)
    interpose(machine, monkeypatch, '*backup\\ *) echo "read-only file system" >&2; exit 1')
    assert not restores.in_place(snapshot) and contents(restores.data) == wanted


def test_a_short_read_or_a_network_failure_marks_nothing(machine, restores, monkeypatch):
    snapshot = back_up(machine)
    refusal = "Load(<data/0123456789>, 0, 0) returned error: dial tcp: connection refused"
    cases = f'*dump*/p\\ *) echo short ;; *dump*/2023*) echo "{refusal}" >&2; exit 1 ;; *dump*) tar c -T /dev/null'
    interpose(machine, monkeypatch, cases)
    for path, problem in (("/", "0 of 6 entries"), ("/2023/p", "6 of 1000 bytes"), ("/2023", "connection refused")):
        with pytest.raises(VolumeError, match=problem):
            list(restores.archive(snapshot, path))
    assert saved()[0].is_safe


def test_a_way_back_that_lacks_files_is_not_listed_as_safe(machine, restores, monkeypatch):
    snapshot = back_up(machine)
    interpose(machine, monkeypatch, '*before-restore*) $real "$@"; exit 3')
    with pytest.raises(VolumeError, match="no way back"):
        restores.in_place(snapshot)
    assert [one.is_safe for one in saved()] == [True, False]


def test_retention_spares_the_chosen_backup_for_a_week(machine, each_restic, restores):
    first = back_up(machine)
    wanted = contents(restores.data)
    (restores.data / "new").touch()
    restores.in_place(first, lambda: back_up(machine, keep=1), saves=False)
    assert contents(restores.data) == wanted
    assert first in [one.id for one in expiry.expired(repository.snapshots(), time.time() + KEPT_S)]


def test_a_backup_that_is_deleted_by_hand_ends_the_restore(machine, restores):
    first = back_up(machine)
    present = contents(restores.data)
    with pytest.raises(VolumeError, match="deleted meanwhile"):
        restores.in_place(first, lambda: repository.forget(saved()), saves=False)
    assert contents(restores.data) == present


@pytest.mark.parametrize("is_in_backup", [True, False])
def test_shared_blocks_do_not_count_as_room(machine, is_in_backup):
    machine.use_disk("xfs", 320)
    restores = Restores(machine)
    (restores.data / "0").write_bytes(b"x" * 50 * MIB)
    repository.ensure()
    snapshot = "" if is_in_backup else restores.port.save(VOLUME, machine.repository)
    for name in "123456":
        subprocess.run(["cp", "--reflink=always", restores.data / "0", restores.data / name], check=True)
    snapshot = snapshot or restores.port.save(VOLUME, machine.repository)
    with pytest.raises(VolumeError, match="the backup needs" if is_in_backup else "the present data would need"):
        restores.in_place(snapshot)
    assert len(os.listdir(restores.data)) == 7


def test_a_file_with_a_name_outside_the_volume_frees_nothing(machine, restores):
    before = restores.port.freed_bytes(VOLUME)
    os.link(restores.data / "2023/p", restores.data / "again")
    os.link(restores.data / "2024/p", machine.lib / "b/p")
    assert restores.port.freed_bytes(VOLUME) == before * 2 // 3


@contextmanager
def exclusive_lock(machine):
    """Stop a ``restic check`` while it has its lock."""
    with subprocess.Popen(["restic", "check", "--quiet"]) as check:
        while not machine.locks():
            assert check.poll() is None
        check.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            check.kill()


def test_a_locked_repository_is_read(machine, each_restic, restores, monkeypatch):
    monkeypatch.setattr(process, "READER_WAIT_S", 0)
    snapshot = back_up(machine)
    wanted = contents(restores.data)
    repository.save_dump(lambda: [b"rows"], ["--host=rows"])
    (restores.data / "new").touch()
    with exclusive_lock(machine):
        with repository.opened_dump(saved()[-1].id) as read:
            assert read(-1) == b"rows"
        assert restores.fetch(snapshot, "/") == wanted
        restores.in_place(snapshot, saves=False)
        assert machine.locks()
    assert contents(restores.data) == wanted


def test_an_archive_has_each_entry_as_it_was(machine, each_restic, restores):
    folder = restores.data / "2023"
    folder.chmod(0o3775)
    os.mkfifo(folder / "pipe")
    os.mkfifo(os.fsencode(folder) + b"/\xe2\x82")
    os.symlink(b"\xff", os.fsencode(folder / "link"))
    snapshot = back_up(machine)
    with tarfile.open(fileobj=io.BytesIO(b"".join(restores.archive(snapshot, "/2023")))) as archive:
        assert archive.getmember("2023").mode == 0o3775 and archive.getmember("2023/pipe").isfifo()
        assert os.fsencode(archive.getmember("2023/link").linkname) == b"\xff"
    assert restores.fetch(snapshot, "/2023").keys() == {"link", "p"}


@pytest.mark.parametrize("max_pause", [0, 600])
def test_a_file_whose_name_resembles_a_staging_directory_is_saved(machine, restores, max_pause):
    for name in (".argosy-staging-notes", "2023/.argosy-staging-my-notes"):
        (restores.data / name).write_bytes(b"mine")
    wanted = contents(restores.data)
    (restores.data / "2023/.argosy-staging-0123456789abcdef-inner").mkdir()
    machine.back_up(max_pause=max_pause)
    assert restores.fetch(saved()[-1].id, "/") == wanted
    assert restores.fetch(restores.in_place(saved()[-1].id), "/") == wanted == contents(restores.data)
