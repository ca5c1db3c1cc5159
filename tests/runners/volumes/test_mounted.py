"""Copies to and from mounts, with the real rsync."""

from __future__ import annotations

import filecmp
import os
import shutil
from pathlib import Path

import pytest

from kernel.ports import VolumeError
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
