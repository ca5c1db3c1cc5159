"""Copies to and from mounts, with the real rsync."""

from __future__ import annotations

import filecmp
import mmap
import os
import shutil
import time
from pathlib import Path

import pytest

from argosy.drivers.volumes import listing, mounted
from argosy.drivers.volumes.mounted import copy_live, copy_rest, mirror
from kernel.ports.protocols import VolumeError

pytestmark = pytest.mark.skipif(shutil.which("rsync") is None, reason="apt-get install rsync")


def test_the_last_pass_trusts_neither_times_nor_the_links_of_the_first(tmp_path: Path) -> None:
    source, target = tmp_path / "source", tmp_path / "target"
    source.mkdir(0o710)
    target.mkdir()
    for name in ("mapped", "first", "deleted"):
        (source / name).write_text("old")
    os.link(source / "first", source / "second")
    os.utime(source / "mapped", (1, 1))
    mirror(str(source), str(target), lambda _: True, is_live=True)
    for name in ("second", "deleted"):
        (source / name).unlink()
    for name in ("second", "mapped"):
        (source / name).write_text("new")
    os.utime(source / "mapped", (1, 1))
    mirror(str(source), str(target), lambda _: True)
    assert {one.name: one.read_text() for one in target.iterdir()} == {"mapped": "new", "first": "old", "second": "new"}
    assert target.stat().st_mode == source.stat().st_mode


@pytest.fixture
def folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[Path, Path]:
    """A source whose files count as old on any file system, and an empty target."""
    real = listing.settled

    def settled(files, mapped, now):
        return real((one._replace(file_system=b"ext4") for one in files), mapped, now + 60)

    monkeypatch.setattr(listing, "settled", settled)
    for name in ("source", "target"):
        (tmp_path / name).mkdir()
    return tmp_path / "source", tmp_path / "target"


def write(path: Path, text: str) -> None:
    """Write a file so that its mtime does not show it."""
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    os.utime(path, (1, 1))


def texts(folder: Path) -> dict[str, str]:
    return {str(one.relative_to(folder)): one.read_text() for one in folder.rglob("*") if one.is_file()}


def test_after_a_live_copy_exactly_the_files_that_may_have_changed_are_compared(folders) -> None:
    source, target = folders
    for name in ("mapped", "#odd\n name", "deleted", "first", "in/untouched", "in/rewritten", "a/file"):
        write(source / name, "old")
    write(source / "b/file", "new")
    os.link(source / "first", source / "second")
    with (source / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        memory[:] = b"one"
        arrived = copy_live(str(source), str(target), lambda _: True)
        memory[:] = b"two"
    for name in ("#odd\n name", "in/rewritten", "created"):
        write(source / name, "new")
    (source / "deleted").unlink()
    (source / "a").rename(source / "c")
    (source / "b").rename(source / "a")
    write(target / "in/untouched", "own")  # a comparison would undo this
    copy_rest(str(source), str(target), lambda _: True, arrived)
    assert texts(target) == texts(source) | {"in/untouched": "own"}
    assert (target / "first").samefile(target / "second")


def test_what_an_interrupted_live_copy_has_left_is_compared(folders) -> None:
    source, target = folders
    write(source / "file", "data")
    write(target / "file", "torn")
    copy_rest(str(source), str(target), lambda _: True, copy_live(str(source), str(target), lambda _: True))
    assert texts(target) == {"file": "data"}


def test_recent_and_mapped_files_and_those_in_memory_are_not_settled() -> None:
    now = time.time()
    old = listing.ListedFile(b"old", 1, 10, 0, now - 60, b"ext4")
    others = [old._replace(ctime=now - 1), old._replace(inode=2), old._replace(inode=3, file_system=b"tmpfs")]
    assert listing.settled([old, *others], {2}, now) == {old.version}


def test_zeros_replace_what_the_target_has_as_at_the_end_of_a_log(tmp_path: Path) -> None:
    records = os.urandom(200_000)
    for name, size in (("source", 100_000), ("target", 200_000)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "log").write_bytes(records[:size].ljust(2**20, b"\0"))
    mirror(str(tmp_path / "source"), str(tmp_path / "target"), lambda _: True)
    assert filecmp.cmp(tmp_path / "source/log", tmp_path / "target/log", shallow=False)


def test_nothing_is_copied_from_a_mount_that_is_gone(tmp_path: Path) -> None:
    with pytest.raises(VolumeError, match="No such file"):
        mirror(str(tmp_path / "gone"), str(tmp_path), lambda _: True)


def test_holes_are_kept_and_other_files_are_written_in_large_pieces(tmp_path: Path, monkeypatch) -> None:
    source, target, commands, real = tmp_path / "source", tmp_path / "target", [], mounted.mirror_commands
    monkeypatch.setattr(mounted, "mirror_commands", lambda *args: commands.append(args) or real(*args))
    source.mkdir()
    target.mkdir()
    (source / "dense").write_bytes(os.urandom(2**20))
    mirror(str(source), str(target), lambda _: True)
    with (source / "sparse").open("wb") as file:
        file.truncate(50 << 20)
    mirror(str(source), str(target), lambda _: True)
    assert ["--no-sparse" in one for one in commands] == [True, False]
    assert (target / "sparse").stat().st_blocks < 100


def slow_storage(monkeypatch: pytest.MonkeyPatch, flush: str) -> None:
    """Limits rsync to 20 MB/s, and replaces the program that writes the target out."""
    real = mounted.mirror_commands

    def commands(*args: str) -> list[list[str]]:
        return [*real(*args, "--bwlimit=20m")[:2], ["sh", "-c", flush]]

    monkeypatch.setattr(mounted, "mirror_commands", commands)
    monkeypatch.setattr(mounted, "_AHEAD_MIN", 2**20)


def test_a_copy_waits_for_the_storage_so_that_its_progress_is_true(tmp_path: Path, monkeypatch) -> None:
    gate, source, target, seen = tmp_path / "gate", tmp_path / "source", tmp_path / "target", []
    slow_storage(monkeypatch, f"until [ -e {gate} ]; do sleep 0.05; done")
    source.mkdir()
    target.mkdir()
    (source / "large").write_bytes(os.urandom(2**20) * 24)

    def keep_going(size: int) -> bool:
        seen.append(size)
        if size and seen[-5:] == [size] * 5 and not gate.exists():
            assert size < 24 << 20
            gate.touch()
        return True

    mirror(str(source), str(target), keep_going)
    assert gate.exists() and filecmp.cmp(source / "large", target / "large", shallow=False)


def test_a_write_that_the_storage_loses_halfway_fails_the_copy(tmp_path: Path, monkeypatch) -> None:
    once, source, target = tmp_path / "once", tmp_path / "source", tmp_path / "target"
    slow_storage(monkeypatch, f"[ -e {once} ] || {{ touch {once}; echo Input/output error >&2; exit 1; }}")
    source.mkdir()
    target.mkdir()
    (source / "large").write_bytes(os.urandom(2**20) * 8)
    with pytest.raises(VolumeError, match="Input/output error"):
        mirror(str(source), str(target), lambda _: True)
