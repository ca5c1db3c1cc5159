"""Damage in a repository is found and repaired, with the real restic."""

from __future__ import annotations

import os
import re
import shutil
import time
from pathlib import Path

import pytest

from argosy.drivers.backup import integrity, repository
from argosy.drivers.restic.process import Locked
from argosy.drivers.volumes import restic
from argosy_core.rules.backups import notes as backup_notes
from argosy_core.rules.backups.jobs import Flaw
from argosy_core.rules.backups.policy import Policy
from tests.real import s3

from .machine import MIB, Machine, each_restic, machine, saved
from .writers import needs_root

__all__ = ["each_restic", "machine"]
pytestmark = [
    pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge."),
    needs_root,
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]

CHECKED = Policy()


def flip(file: Path, offset: int = 50) -> None:
    data = bytearray(file.read_bytes())
    data[offset] ^= 1
    file.chmod(0o600)
    file.write_bytes(data)


def largest(root: Path) -> Path:
    return max(root.glob("data/*/*"), key=lambda path: path.stat().st_size)


DAMAGES = {
    "a bit of a file": lambda root: flip(largest(root)),
    "a bit of a directory": lambda root: flip(min(root.glob("data/*/*"), key=lambda path: path.stat().st_size)),
    "a bit of the index": lambda root: flip(next(root.glob("index/*"))),
    "a missing pack": lambda root: largest(root).unlink(),
    "a truncated pack": lambda root: os.truncate(largest(root), 1000),
}


@pytest.fixture
def rows(machine: Machine) -> bytes:
    (machine.lib / "a/rows").write_bytes(data := os.urandom(2 * MIB))
    return data


@pytest.mark.parametrize("damage", DAMAGES)
def test_the_next_backup_finds_damage_and_is_whole(machine, each_restic, rows, damage):
    assert machine.back_up() == 0
    DAMAGES[damage](machine.folder / "repository")
    assert machine.back_up(policy=CHECKED) == Flaw.REPAIRED.status
    assert saved()[-1].is_safe and (machine.restored(saved()[-1]) / "rows").read_bytes() == rows
    if "directory" not in damage:  # the copy has other inodes each time
        assert all(one.is_safe for one in saved()), "the earlier backups are mended too"
    assert machine.back_up(policy=CHECKED) == 0


@pytest.mark.parametrize("kind", ["header", "blob"])
def test_a_repair_loses_only_what_is_damaged(machine, each_restic, rows, kind):
    """The second backup has only the small file, which is in the pack of the large one."""
    (machine.lib / "a/small").write_text("small")
    assert machine.back_up() == 0
    (machine.lib / "a/rows").unlink()
    assert machine.back_up() == 0
    flip(largest(machine.folder / "repository"), -30 if kind == "header" else MIB)
    (machine.lib / "a/small").write_text("other")
    assert machine.back_up(policy=CHECKED) == Flaw.REPAIRED.status
    assert [one.is_damaged for one in saved()[:2]] == [kind == "blob", False]
    assert (machine.restored(saved()[1]) / "small").read_text() == "small"


@pytest.mark.parametrize("each_restic", ["current"], indirect=True)  # 0.14 repeats each read for a minute
def test_a_file_that_cannot_be_read_is_damage_until_it_can(machine, each_restic, rows, monkeypatch):
    assert machine.back_up() == 0
    (pack := largest(machine.folder / "repository")).chmod(0)
    wrapper, drop = machine.folder / "restic", "--bounding-set=-dac_override,-dac_read_search"
    wrapper.write_text(f'#!/bin/sh\nexec setpriv {drop} {shutil.which("restic")} "$@"\n')
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", str(machine.folder), prepend=":")
    assert machine.back_up(policy=CHECKED) == machine.back_up(policy=CHECKED) == Flaw.DAMAGED.status
    assert [one.is_damaged for one in saved()] == [True] * 3
    pack.chmod(0o600)
    assert machine.back_up(policy=CHECKED) == 0 and all(one.is_safe for one in saved())


def test_a_failed_check_stays_reported_and_the_rotation_goes_on(machine, rows, monkeypatch):
    monkeypatch.setattr(integrity, "SMALL_BYTES", 0)
    monkeypatch.setattr(integrity, "_read", lambda *_: integrity._Findings([], False, "no space left on device"))
    assert machine.back_up(policy=CHECKED) == machine.back_up(policy=CHECKED) == Flaw.NOT_CHECKED.status
    assert backup_notes.due_part(repository.snapshots(), 30, time.time() + 86400).subset == "9/16"


def test_damage_that_fails_the_backup_itself_is_repaired_too(machine, each_restic, rows):
    assert machine.back_up() == 0
    DAMAGES["a bit of the index"](machine.folder / "repository")
    shutil.rmtree(os.environ["RESTIC_CACHE_DIR"])
    assert machine.back_up(policy=CHECKED) == Flaw.REPAIRED.status
    assert [(machine.restored(one) / "rows").read_bytes() for one in saved()] == [rows, rows]


def test_no_deletion_runs_under_the_check_of_a_large_repository(machine, each_restic):
    for number in range(1500):
        (machine.lib / f"a/{number}").write_text(str(number))
    assert machine.back_up() == 0
    with repository.restic().shared_lock(), pytest.raises(Locked):
        repository.forget(saved())
    assert not machine.locks()


def test_a_backup_whose_data_is_gone_stays_marked_and_displaces_no_other(machine, rows, caplog):
    assert machine.back_up() == 0
    flip(largest(machine.folder / "repository"))
    (machine.lib / "a/rows").write_text("other rows")
    assert machine.back_up(policy=CHECKED) == Flaw.REPAIRED.status
    first, *_ = listed = restic.snapshots(machine.repository, False)
    assert [one.is_damaged for one in listed] == [True, False, False] and first.id[:8] in caplog.text
    assert len(list(machine.folder.glob("repository/damaged/*"))) == 1
    assert machine.back_up(policy=Policy(2)) == 0
    assert [one.is_safe for one in saved()] == [True, True]


def test_damage_that_cannot_be_repaired_now_fails_each_backup_until_it_is(machine, rows, monkeypatch):
    monkeypatch.setattr(integrity, "REPAIR_WAIT_S", 0)
    monkeypatch.setattr(integrity, "SMALL_BYTES", 0)
    assert machine.back_up() == 0
    (machine.lib / "b/rows").write_bytes(os.urandom(MIB))
    assert machine.back_up("b") == 0
    flip(largest(machine.folder / "repository"))
    with repository.restic().reading(["dump", saved()[-1].id, "/rows"]):  # the restore of b has a lock
        assert machine.back_up(policy=Policy(check_days=1)) == Flaw.DAMAGED.status
        assert [one.is_damaged for one in saved()] == [True, False, True]
    assert machine.back_up(policy=CHECKED) == Flaw.REPAIRED.status
    assert [one.is_safe for one in saved()] == [True] * 5


def test_a_large_repository_is_checked_in_parts_and_once_a_day(machine, rows, monkeypatch, caplog):
    monkeypatch.setattr(integrity, "SMALL_BYTES", 0)
    caplog.set_level("INFO")
    assert machine.back_up(policy=CHECKED) == machine.back_up(policy=CHECKED) == 0
    tomorrow = time.time() + 86400
    monkeypatch.setattr(time, "time", lambda: tomorrow)
    assert integrity.check(repository.snapshots(), 30) is None
    assert re.findall(r"checked part (\S+)", caplog.text) == ["1/16", "9/16"]


@pytest.mark.parametrize("is_proxied", [False, True], ids=["direct", "proxied"])
def test_damage_in_a_bucket_is_repaired(machine, rows, monkeypatch, is_proxied):
    with s3.s3_server(machine.folder / "s3") as address:
        if is_proxied:  # The server also answers the requests that are meant for a proxy, so it stands for one.
            for name in ("HTTP_PROXY", "http_proxy"):
                monkeypatch.setenv(name, address.replace("//", "//me:secret@"))
            monkeypatch.setattr("argosy.drivers.restic.proxy._accepts_connections", lambda *_: False)
            address = "http://backups.invalid:9000"
        keys = {"AWS_ACCESS_KEY_ID": s3.KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET}
        machine.use(f"s3:{address}/bucket/prefix", monkeypatch, **keys)
        assert machine.back_up() == 0
        flip(pack := largest(machine.folder / "s3/bucket/prefix"))
        assert machine.back_up(policy=CHECKED) == Flaw.REPAIRED.status
        assert (machine.restored(saved()[0]) / "rows").read_bytes() == rows
        assert (machine.folder / "s3/bucket/prefix/damaged" / pack.name).exists()
