"""Holes, links and attributes come back from a backup, with the real restic."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from argosy.drivers.restic import layout
from argosy.drivers.volumes import restic
from argosy.drivers.volumes.attributes import attributes_of

from .machine import MIB, each_restic, machine, saved
from .writers import needs_root

__all__ = ["each_restic", "machine"]
pytestmark = [
    pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge."),
    needs_root,
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]


def sparse(path: Path, size: int) -> None:
    with path.open("wb") as file:
        file.write(b"first")
        file.seek(size // 2 + 100)
        file.write(b"middle")
        file.truncate(size)


def facts(path: Path) -> tuple[object, ...]:
    info = path.lstat()
    return info.st_mode, info.st_uid, info.st_size, info.st_blocks, info.st_mtime_ns, attributes_of(str(path))


def test_a_sparse_file_that_is_larger_than_the_disk_comes_back(machine, each_restic):
    (folder := machine.lib / "a/in[n]er *").mkdir(0o750)
    sparse(file := folder / "in\\dex?$x", 64 * MIB)
    (folder / "in\\dexy$x").write_text("its name matches the other as a pattern")
    os.chown(file, 33, 33)
    file.chmod(0o2640)
    os.symlink(b"caf\xe9", link := folder / "link")
    assert machine.back_up() == 0
    [backup] = saved()
    assert restic.size(machine.repository, backup.id) < MIB
    restored = machine.restored(backup, machine.lib / "b") / folder.name
    for path in (folder, *folder.iterdir()):
        assert facts(restored / path.relative_to(folder)) == facts(path)
    assert (restored / file.name).read_bytes() == file.read_bytes()
    assert os.readlink(restored / link.name) == os.readlink(link)


def test_holes_beyond_the_listed_files_come_back_too(machine, each_restic, monkeypatch):
    monkeypatch.setattr(layout, "SPARSE_FILES_MAX", 1)
    for name, size in (("large", 30 * MIB), ("small", 3 * MIB), ("linked", 2 * MIB)):
        sparse(machine.lib / "a" / name, size)
    os.link(machine.lib / "a/linked", machine.lib / "a/again")
    assert machine.back_up() == 0
    [backup] = saved()
    assert restic.size(machine.repository, backup.id) < (MIB if each_restic == "current" else 6 * MIB)
    restored = machine.restored(backup, machine.lib / "b")
    for path in (machine.lib / "a").iterdir():
        assert facts(restored / path.name) == facts(path) and (restored / path.name).read_bytes() == path.read_bytes()


def test_a_listed_file_that_the_backup_lacks_is_passed_over(machine, each_restic):
    (machine.lib / "a/rows").write_text("rows")
    assert machine.back_up() == 0
    gone = layout.Layout(0, sparse=[layout.SparseFile("/gone", (0, 0), 0o600, 0, {})])
    restic.restore(machine.repository, saved()[0].id, str(machine.lib / "b"), lambda: True, gone)
    assert os.listdir(machine.lib / "b") == ["rows"]


@pytest.mark.parametrize("path", ["/../outside/file", "/link/file", "//file"])
def test_no_path_of_a_layout_leads_out_of_the_volume(tmp_path, path):
    for name in ("volume", "outside"):
        (tmp_path / name).mkdir()
    (tmp_path / "volume/link").symlink_to(tmp_path / "outside")
    folder = os.open(tmp_path / "volume", os.O_DIRECTORY)
    with pytest.raises(OSError, match="outside the volume|Not a directory"):
        layout.write_sparse(folder, layout.SparseFile(path, (0, 0), 0o600, 0, {}), lambda _: b"")
    os.close(folder)
    assert not os.listdir(tmp_path / "outside")
