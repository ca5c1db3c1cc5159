"""Frequent backups check and prune their repository once a day, with the real restic."""

from __future__ import annotations

import logging
import os
import shutil
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from argosy.cli.apps.backups import backup
from argosy.drivers.backup import integrity, repository, upkeep
from argosy_core.rules.backups.catalog import AppBackup
from argosy_core.rules.backups.history import cost_of
from argosy_core.rules.backups.jobs import Flaw
from argosy_core.rules.backups.notes import WHOLE, Outcome
from argosy_core.rules.backups.policy import Policy
from kernel.ports.protocols import VolumeError

from . import test_integrity
from .machine import MIB, each_restic, machine, saved

__all__ = ["each_restic", "machine"]
pytestmark = test_integrity.pytestmark


def test_checks_and_deletions_wait_for_a_day_or_for_a_new_policy(machine, monkeypatch, caplog):
    def back_up(keep: int) -> tuple[int, int]:
        assert machine.back_up(policy=Policy(keep), is_frequent=True) == 0
        return len(saved()), caplog.text.count("checked all of the repository")

    caplog.set_level(logging.INFO, "argosy.backup")
    (machine.lib / "a/rows").write_text("rows")
    assert [back_up(2) for _ in range(3)] == [(1, 1), (2, 1), (3, 1)]
    assert [back_up(1) for _ in range(2)] == [(1, 1), (2, 1)]
    for module in (integrity, upkeep):
        monkeypatch.setattr(module, "time", SimpleNamespace(time=lambda: time.time() + 86400))
    assert back_up(1) == (1, 2)


def test_a_backup_records_its_pause_and_its_dumps(machine):
    machine.start_writer()
    machine.output = lambda: iter([b"dump"])
    assert machine.back_up(with_files=True) == 0
    cost = cost_of(AppBackup("id", 0, 1, saved(), is_complete=True, omits_data=False), 9, 0)
    assert cost.pause_s > 0 and cost.dump_s > 0


def test_expired_backups_give_way_when_the_repository_is_full(machine, monkeypatch):
    machine.use(str(machine.lib / "b/repository"), monkeypatch)
    for _ in range(5):  # The disk has room for the volume, its copy, and three backups.
        (machine.lib / "a/rows").write_bytes(rows := os.urandom(7 * MIB // 2))
        assert machine.back_up(policy=Policy(1, check_days=0), is_frequent=True) == 0
    assert (machine.restored(saved()[-1]) / "rows").read_bytes() == rows


def test_a_repository_without_room_to_rewrite_its_files_still_gets_room(machine, monkeypatch, each_restic):
    small = machine.lib / "b"
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=14m", "none", small], check=True)
    machine.use(str(small / "repository"), monkeypatch)
    (machine.lib / "a/kept").write_bytes(os.urandom(5 * MIB))  # It shares a file of the repository with the first rows.
    for _ in range(5):
        (machine.lib / "a/rows").write_bytes(rows := os.urandom(2 * MIB))
        assert machine.back_up(policy=Policy(1), is_frequent=True) == 0
    assert (machine.restored(saved()[-1]) / "rows").read_bytes() == rows


def test_the_next_backup_repeats_the_failed_check_of_a_small_repository(machine, monkeypatch):
    (machine.lib / "a/rows").write_text("rows")
    with monkeypatch.context() as outage:
        outage.setattr(integrity, "_read", lambda *_: integrity._Findings([], False, "connection reset by peer"))
        assert machine.back_up(policy=Policy(), is_frequent=True) == Flaw.NOT_CHECKED.status
    assert machine.back_up(policy=Policy(), is_frequent=True) == 0


@pytest.mark.parametrize(
    "error",
    [
        "pg_dump: could not write to file base/pgsql_tmp/1: No space left on device",
        "pg_dump: permission denied for table quota",
        "restic: Fatal: unable to save snapshot: write /tmp/restic-temp-pack-12: no space left on device",
        "restic: Fatal: unable to save snapshot: open /mnt/quota/data/1: read-only file system",
        "restic: Fatal: unable to open repository at /mnt/no-quota: permission denied",
        "restic: Fatal: dial tcp: lookup s3.quota.example: no such host",
    ],
)
def test_only_a_full_repository_makes_expired_backups_give_way(monkeypatch, error):
    monkeypatch.setattr(repository, "snapshots", lambda: pytest.fail("the repository has room"))
    assert not upkeep.makes_room(Policy(1), lambda _: True, f"restic: connection reset\n{error}")


def test_a_full_repository_keeps_the_good_backups_if_the_newest_is_damaged(machine, monkeypatch):
    def refuse(*_):
        raise VolumeError("restic: Fatal: unable to save snapshot: Write: no space left on device")

    for size in (1, 2, 3 * MIB):
        (machine.lib / "a/rows").write_bytes(os.urandom(size))
        assert machine.back_up(policy=Policy(1), is_frequent=True) == 0
    good = saved()[-2]
    test_integrity.flip(test_integrity.largest(machine.folder / "repository"), MIB)
    monkeypatch.setattr(repository, "save_files", refuse)
    assert machine.back_up(policy=Policy(1), is_frequent=True) == 1
    assert good.id in [one.id for one in saved()]


def test_a_backup_that_lacks_files_displaces_no_complete_one_if_its_note_finds_no_room(machine, monkeypatch):
    save = repository._save

    def fill_the_repository(arguments, **options):
        if len(saved()) > 1:
            raise VolumeError("restic: Fatal: unable to save snapshot: Write: no space left on device")
        snapshot, result = save(arguments, **options)
        return snapshot, result._replace(status=3, errors="error: read rows: input/output error")

    (machine.lib / "a/rows").write_text("rows")
    assert machine.back_up(keep=1, is_frequent=True) == 0
    (complete,) = saved()
    monkeypatch.setattr(repository, "_save", fill_the_repository)
    assert machine.back_up(keep=1, is_frequent=True) == 1
    assert [one.id for one in saved() if one.is_complete] == [complete.id]


def small_repository(machine, monkeypatch) -> Path:
    """Use a repository on a disk of 8 MiB, and fill 6 MiB with one backup that is kept and two that have expired."""
    disk = machine.lib / "b"
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "none", disk], check=True)
    machine.use(str(disk / "repository"), monkeypatch)
    assert [back_up_new_rows(machine) for _ in range(3)] == [0, 0, 0]
    return disk


def back_up_new_rows(machine) -> int:
    (machine.lib / "a/rows").write_bytes(os.urandom(2 * MIB))
    return machine.back_up(policy=Policy(1), is_frequent=True)


def test_data_that_no_backup_needs_does_not_keep_a_repository_full(machine, monkeypatch, each_restic):
    small_repository(machine, monkeypatch)
    repository.restic().run(["forget", *(one.id for one in saved()[:-1])])  # An interrupted deletion ends here.
    (kept,) = saved()
    assert [back_up_new_rows(machine) for _ in range(2)] == [1, 0]
    assert saved()[0] == kept
    repository.restic().run(["check", "--read-data"])


def test_a_repository_without_a_free_byte_names_the_remedy(machine, monkeypatch, caplog):
    disk = small_repository(machine, monkeypatch)
    (disk / "other").write_bytes(bytes(shutil.disk_usage(disk).free))
    assert back_up_new_rows(machine) == 1 and len(saved()) == 3
    assert "free a few megabytes" in caplog.text
    os.truncate(disk / "other", (disk / "other").stat().st_size - MIB)
    assert back_up_new_rows(machine) == 0


def test_a_full_and_damaged_repository_says_why_nothing_is_deleted(machine, monkeypatch, caplog):
    small_repository(machine, monkeypatch)
    repository.save_note([WHOLE._replace(outcome=Outcome.DAMAGED).tag])
    assert back_up_new_rows(machine) == 1 and len(saved()) == 3
    assert "its last check found damage" in caplog.text


def test_the_log_of_a_capture_ends_with_its_failure(machine, monkeypatch, caplog):
    """An application's backup reads only the last lines, to report the cause and to make room."""
    caplog.set_level(logging.INFO, "argosy.backup")
    small_repository(machine, monkeypatch)
    (machine.lib / "a/rows").write_bytes(os.urandom(2 * MIB))
    with ExitStack() as cleanup:
        for name in "cde":
            (machine.lib / name).mkdir()
            cleanup.callback(shutil.rmtree, machine.lib / name)
            (machine.lib / name / "file").write_text(name)
        assert machine.back_up("acde", series="app-blog") == 1
    assert repository.FULL.search("\n".join(caplog.messages[-backup._LOG_LINES :]))


@pytest.mark.parametrize(
    "cause",
    ["write /mnt/quota/data/1: disk quota exceeded", "Error response code QuotaExceeded.", "storageQuotaExceeded"],
)
def test_an_exceeded_quota_counts_as_a_full_repository(cause):
    assert repository.FULL.search(f"restic: Fatal: unable to save snapshot: {cause}")
