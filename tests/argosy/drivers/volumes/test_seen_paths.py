"""Which host paths count as missing."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from argosy.drivers.volumes import seen_paths
from argosy.drivers.volumes.seen_paths import SeenPaths
from argosy_core.rules.unitfile import parser
from argosy_core.rules.volumes import missing_paths


class Machine:
    """Has one host path, and restarts its host before each look."""

    def __init__(self, base: Path) -> None:
        self.base = base
        self.path = base / "db"
        self.mount = "/mnt/data", "ext4"
        (self.path / "rows").mkdir(parents=True)

    def misses(self, forgets: bool = False) -> bool:
        return SeenPaths(None, self.base)._examine(str(self.path), forgets)


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    made = Machine(tmp_path)
    monkeypatch.setattr(seen_paths, "mount_of", lambda *_: made.mount)
    return made


def test_a_path_is_missing_until_it_is_forgotten(machine):
    assert not machine.misses() and not machine.misses(forgets=True)
    shutil.rmtree(machine.path)
    assert machine.misses() and machine.misses(forgets=True)
    assert not machine.misses()


def test_an_empty_directory_is_missing_only_on_another_disk(machine):
    machine.misses()
    (machine.path / "rows").rmdir()
    assert not machine.misses()
    machine.mount = "/", "ext4"
    assert machine.misses()
    (machine.path / "moved").touch()
    assert not machine.misses()


def test_a_path_without_data_is_created_again(machine):
    (machine.path / "rows").rename(machine.path / "lost+found")
    machine.misses()
    shutil.rmtree(machine.path)
    assert not machine.misses()


def test_a_path_in_memory_is_created_again(machine):
    machine.mount = "/mnt/fast", "tmpfs"
    machine.misses()
    shutil.rmtree(machine.path)
    assert not machine.misses()


def test_temporary_and_managed_directories_are_exempt():
    paths = "/tmp/a /run/b /var/tmp /dev/shm/c /var/lib/own/d /tmpfiles /mnt/data/".split()
    mounts = "".join(f"Volume={path}:/{number}\n" for number, path in enumerate(paths))
    spec = parser.load_shared("db.service", f"[Container]\nImage=db\n{mounts}[Service]\nStateDirectory=own\n")
    assert missing_paths.guarded(spec) == ["/tmpfiles", "/mnt/data"]


def test_a_machine_can_report_any_path():
    paths = ["/mnt/a,  b: c", "/mnt/größe%20"]
    assert missing_paths.named_in(["other: /x", missing_paths.problem(paths)]) == paths


def test_the_files_under_the_mount_point_of_a_late_disk_are_not_its_data(machine, monkeypatch):
    fstab = machine.base / "fstab"
    fstab.write_text(f"# disks\n\nLABEL=data\t{machine.base}/  ext4 nofail\n")
    monkeypatch.setattr(seen_paths, "_FSTAB", fstab)
    machine.mount = str(machine.base), "ext4"
    assert not machine.misses()
    machine.mount = "/", "ext4"
    assert machine.misses() and machine.misses(forgets=True)
    assert not machine.misses()
