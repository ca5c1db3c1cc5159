"""Copies to and from mounts, with the real rsync."""

from __future__ import annotations

import filecmp
import os
import shutil
from pathlib import Path

import pytest

from kernel.ports import VolumeError
from runners.volumes import mounted
from runners.volumes.mounted import mirror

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
