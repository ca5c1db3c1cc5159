"""Edits in a folder arrive in a real directory, beside what a service writes there."""

from __future__ import annotations

import errno
import itertools
import os
import random
import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from argosy.cli.files.synced import SyncedFolder
from argosy.drivers.containers.volume_sync import compare, merge
from argosy_core.rules.files import sync
from argosy_core.rules.files.sync import Kind, Node, Report


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def content(folder: Path) -> dict[str, str]:
    return {str(one.relative_to(folder)): one.read_text("latin-1") for one in folder.rglob("*") if one.is_file()}


class Pair:
    """An author's folder, and the volume into which it was imported."""

    def __init__(self, base: Path, files: dict[str, str]) -> None:
        self.folder, self.volume = base / "folder", base / "volume"
        write(self.folder, files)
        shutil.copytree(self.folder, self.volume, symlinks=True)
        (self.volume / sync.FIRST_MARKS).write_bytes(SyncedFolder(self.folder).first_marks())
        self.first = self.tree()

    def tree(self) -> Node:
        return sync.unpack(sync.pack(SyncedFolder(self.folder).tree))

    def replace(self, files: dict[str, str]) -> None:
        shutil.rmtree(self.folder)
        write(self.folder, files)

    def deploy(self, tree: Node | None = None) -> Report:
        """The plan changes nothing, and predicts the result."""
        tree, before = tree or self.tree(), content(self.volume)
        plan = compare(str(self.volume), tree.without_data())
        assert content(self.volume) == before
        done = merge(str(self.volume), tree)
        assert (plan.replaced, plan.deleted, plan.warnings()) == (done.replaced, done.deleted, done.warnings())
        return done


OLD = {"same": "1", "a/edited": "1", "gone/deep/file": "1", "file-then-folder": "1", "folder-then-file/x": "1"}
NEW = {"same": "1", "a/edited": "2", "a/new/file": "2", "file-then-folder/x": "2", "folder-then-file": "2"}


def test_edits_arrive_and_roll_back(tmp_path: Path) -> None:
    pair = Pair(tmp_path, OLD)
    pair.replace(NEW)
    assert not pair.deploy().warnings()
    assert content(pair.volume) == NEW
    assert pair.deploy() == Report()
    assert not pair.deploy(pair.first).warnings()
    assert content(pair.volume) == OLD


@pytest.mark.parametrize("goal", [OLD, NEW])
def test_a_merge_that_fails_anywhere_can_be_completed_or_rolled_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, goal: dict[str, str]
) -> None:
    left = -1

    def fsync(descriptor: int) -> None:
        nonlocal left
        if (left := left - 1) == 0:
            raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(os, "fsync", fsync)
    for steps in itertools.count(1):
        pair, left = Pair(tmp_path / str(steps), OLD), steps
        pair.replace(NEW)
        try:
            merge(str(pair.volume), pair.tree())
            break
        except OSError:
            pair.replace(goal)
        pair.deploy()
        assert content(pair.volume) == goal, steps
    assert steps > 10


def test_what_the_service_has_written_or_deleted_stays_so(tmp_path: Path) -> None:
    pair = Pair(tmp_path, dict.fromkeys(("both", "theirs", "dropped", "install", "model"), "1"))
    pair.deploy()
    written = dict.fromkeys(("both", "theirs", "dropped", "created"), "service")
    write(pair.volume, written)
    (pair.volume / "install").unlink()
    shutil.copy2(pair.volume / "model", pair.volume / "copy")
    pair.replace({"both": "2", "theirs": "1", "install": "1", "created": "2"})
    for _ in range(2):
        report = pair.deploy()
        assert (report.conflicts.named, report.kept.named) == (["both", "created"], ["dropped"])
    assert content(pair.volume) == written | {"copy": "1"}


@pytest.mark.parametrize("seed", range(3))
def test_any_order_of_releases_and_writes_keeps_both(tmp_path: Path, seed: int) -> None:
    rng, paths = random.Random(seed), [f"{folder}{n}" for folder in ("", "a/", "a/b/", "c/") for n in range(3)]
    pair, written = Pair(tmp_path, dict.fromkeys(paths[::2], "0")), dict[str, str]()
    for _ in range(8):
        files = {path: rng.choice("01") for path in rng.sample(paths, 7)}
        pair.replace(files)
        pair.deploy()
        assert content(pair.volume) == files | written
        written[rng.choice(paths)] = "service"
        write(pair.volume, written)


def test_databases_are_neither_shipped_nor_touched(tmp_path: Path) -> None:
    pair = Pair(tmp_path, {"pg/PG_VERSION": "15", "pg/base/1": "rows", "later/conf": "1", "zone.db": "1"})
    write(pair.volume, {"later/PG_VERSION": "15"})
    with closing(sqlite3.connect(pair.folder / "state")) as database:
        database.execute("create table t(a)")
    write(pair.folder, {"pg/base/1": "stale", "state-wal": "stale"})
    assert pair.tree() == pair.first
    assert "pg, state, state-wal" in SyncedFolder(pair.folder).warnings()[0]
    pair.deploy()
    before = content(pair.volume)
    write(pair.folder, {"later/conf": "2", "zone.db": "2"})
    assert pair.deploy().databases.named == ["later"]
    assert content(pair.volume) == before | {"zone.db": "2"}


@pytest.mark.parametrize("files", [{}, {".gitkeep": ""}])
def test_a_checkout_without_the_data_deletes_none(tmp_path: Path, files: dict[str, str]) -> None:
    data = {"uploads/picture": "1", "note": "1"}
    pair = Pair(tmp_path, data)
    pair.replace(files)
    pair.deploy()
    assert content(pair.volume) == data | files


def test_imported_files_that_git_does_not_track_are_never_deleted(tmp_path: Path) -> None:
    write(tmp_path / "folder", {"main": "1", "old": "1"})
    subprocess.run("git init -q && git add .", shell=True, check=True, cwd=tmp_path)
    pair = Pair(tmp_path, {"media/picture": "1"})
    pair.replace({"main": "2"})
    assert pair.deploy().kept.named == ["media/picture"]
    assert content(pair.volume) == {"main": "2", "media/picture": "1"}


def test_a_volume_without_marks_gets_new_files_and_then_the_edits_of_equal_ones(tmp_path: Path) -> None:
    pair = Pair(tmp_path, {"equal": "1", "different": "1"})
    (pair.volume / sync.FIRST_MARKS).unlink()
    write(pair.folder, {"different": "2", "new": "2"})
    pair.deploy()
    write(pair.folder, {"equal": "3"})
    assert pair.deploy().conflicts.named == ["different"]
    assert content(pair.volume) == {"equal": "3", "different": "1", "new": "2"}


def test_no_link_is_followed_on_either_side(tmp_path: Path) -> None:
    pair, outside = Pair(tmp_path, {"a/file": "1", "gone/file": "1", "file": "1"}), tmp_path / "outside"
    pair.deploy()
    outside.mkdir()
    for name in ("a", "gone", "file"):
        (pair.volume / name).rename(outside / name)
        (pair.volume / name).symlink_to(outside / name)
    before = content(outside)
    pair.replace({"a/file": "2", "a/new": "2", "file": "2"})
    (pair.folder / "link").symlink_to(outside)
    assert pair.deploy().conflicts.named == ["a", "file"]
    assert (pair.volume / "link").readlink() == outside
    assert pair.deploy(pair.first).deleted.named == ["link"]
    assert content(outside) == before


@pytest.mark.parametrize("name", [b"..", b"/etc", b"a/b", b""])
def test_a_name_that_leaves_its_folder_is_refused(name: bytes) -> None:
    with pytest.raises(ValueError, match="not a name inside"):
        sync.unpack(sync.pack(sync.folder(b"", [sync.folder(b"a", [sync.leaf(name, Kind.FILE, b"")])])))


def test_a_file_keeps_the_permissions_that_the_service_gave_it(tmp_path: Path) -> None:
    pair = Pair(tmp_path, {"conf": "1", "script": "1"})
    for name in ("conf", "script"):
        (pair.volume / name).chmod(0o640)
    write(pair.folder, {"conf": "2"})
    (pair.folder / "script").chmod(0o755)
    pair.deploy()
    assert [(pair.volume / name).stat().st_mode & 0o777 for name in ("conf", "script")] == [0o640, 0o750]


def test_what_has_grown_too_large_is_named_and_kept_while_the_code_arrives(tmp_path: Path) -> None:
    files = {"src/main": "1", "src/film": "1", **{f"src/node_modules/{n}": "1" for n in range(8)}}
    pair = Pair(tmp_path, files)
    for name in files.keys() - {"src/main"}:
        os.truncate(pair.folder / name, sync.TREE_BYTES_MAX // (1 if "film" in name else 7))
    write(pair.folder, {"src/main": "2"})
    assert "edits in src/film, src/node_modules do not arrive" in SyncedFolder(pair.folder).warnings()[0]
    pair.deploy()
    assert content(pair.volume) == files | {"src/main": "2"}


def test_files_of_variables_are_private(tmp_path: Path) -> None:
    write(tmp_path, dict.fromkeys((".env", ".env.example", ".env.production", "db.env", "env.py"), "A=1"))
    tmp_path.chmod(0o755)
    assert str(SyncedFolder(tmp_path).private) == ".env, .env.production, db.env"
