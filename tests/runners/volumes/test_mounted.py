"""Copies to and from mounts, with the real rsync."""

from __future__ import annotations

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


def test_nothing_is_copied_from_a_mount_that_is_gone(tmp_path: Path) -> None:
    with pytest.raises(VolumeError, match="No such file"):
        mirror(str(tmp_path / "gone"), str(tmp_path), lambda _: True)
