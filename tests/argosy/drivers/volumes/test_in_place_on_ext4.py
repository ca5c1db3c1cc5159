"""``--in-place`` with the real restic on ext4, where directories take blocks and the inodes are limited."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes.port import MachineVolumes
from kernel.ports.backups import Repository
from kernel.ports.protocols import Room, VolumeError

from ....restic import wrapper_folder

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="mounting a file system needs root"),
    pytest.mark.slow("It checks what the simulator replaces, and needs no cluster."),
]
VOLUME = "/var/lib/files"
BLOCK = 4096


class Disk:
    """A small disk with one volume, and a repository elsewhere."""

    def __init__(self, folder: Path, loop: asyncio.AbstractEventLoop) -> None:
        self.folder = folder
        self.data = folder / "files"
        self.data.mkdir()
        self.port = MachineVolumes(Engine("unix:///nowhere"), loop, str(folder), folder.parent, "cluster")
        self.repository = Repository(str(folder.parent / "backups"), {"RESTIC_PASSWORD": "x"})
        self.port.snapshots(self.repository, create=True)

    def save(self) -> str:
        return self.port.save(VOLUME, self.repository)

    def contents(self) -> dict[Path, int]:
        return {path: path.lstat().st_size for path in self.data.rglob("*") if not path.is_dir()}

    def lose_data(self) -> None:
        shutil.rmtree(self.data)
        self.data.mkdir()

    def missing_bytes(self, snapshot: str) -> int:
        """Check the room as the leader does."""
        self.port.prepare(VOLUME, "a", Room(0, replaces=True))
        needed = self.port.read_through(VOLUME, self.repository, snapshot)
        return needed - self.port.freed_bytes(VOLUME) - self.port.space(VOLUME).free

    def restore(self, snapshot: str) -> None:
        for _ in range(2):  # Each step may be repeated.
            self.port.empty(VOLUME, "a")
            self.port.fetch(VOLUME, "a", self.repository, snapshot)
            self.port.switch(VOLUME, "a", replaces=True)
        self.port.clean(VOLUME, "a")


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Disk]:
    monkeypatch.setenv("PATH", f"{wrapper_folder()}:{os.environ['PATH']}")
    image = tmp_path / "image"
    folder = tmp_path / "disk"
    folder.mkdir()
    options = ["-q", "-m0", f"-b{BLOCK}", "-N512"]
    subprocess.run(["mkfs.ext4", *options, image, "16M"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop", image, folder], check=True)
    loop = asyncio.new_event_loop()
    try:
        yield Disk(folder, loop)
    finally:
        loop.close()
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill(path: Path) -> None:
    """Let a file take every free block."""
    with path.open("ab", buffering=0) as file, pytest.raises(OSError) as raised:
        while True:
            os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, BLOCK)
    assert raised.value.errno == errno.ENOSPC


def add_uploads(folder: Path, count: int = 300) -> None:
    for number in range(count):
        (folder / f"{number:0200}").write_bytes(b"x")


def add_folders(folder: Path) -> None:
    for number in range(200):
        (folder / str(number)).mkdir()
        (folder / str(number) / "link").symlink_to("x" * 100)


def add_hard_links(folder: Path) -> None:
    for name in ("store", "links"):
        (folder / name).mkdir()
    add_uploads(folder / "store")
    for path in (folder / "store").iterdir():
        os.link(path, folder / "links" / path.name)


@pytest.mark.parametrize("add", [add_uploads, add_folders, add_hard_links])
def test_a_backup_that_just_passes_the_check_fits(disk: Disk, add) -> None:
    add(disk.data)
    saved = disk.contents()
    snapshot = disk.save()
    disk.lose_data()
    with (disk.folder / "other").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, -disk.missing_bytes(snapshot))
    disk.restore(snapshot)
    assert disk.contents() == saved


def test_the_present_directories_count_as_room(disk: Disk) -> None:
    add_folders(disk.data)
    snapshot = disk.save()
    (disk.data / "log").write_bytes(bytes(30 * BLOCK))
    fill(disk.folder / "other")
    assert disk.missing_bytes(snapshot) <= 0
    disk.restore(snapshot)


def test_a_lack_of_inodes_is_found_before_anything_is_deleted(disk: Disk) -> None:
    add_uploads(disk.data)
    snapshot = disk.save()
    assert disk.missing_bytes(snapshot) <= 0
    disk.lose_data()
    add_uploads(disk.folder)
    with pytest.raises(VolumeError, match=r"needs 3\d\d inodes"):
        disk.missing_bytes(snapshot)


@pytest.mark.parametrize("free_blocks", [0, 4])
def test_a_disk_that_the_volume_has_filled_is_restored(disk: Disk, free_blocks: int) -> None:
    add_uploads(disk.data)
    saved = disk.contents()
    snapshot = disk.save()
    log = disk.data / "log"
    fill(log)
    os.truncate(log, log.stat().st_size - free_blocks * BLOCK)
    assert disk.missing_bytes(snapshot) <= 0
    disk.restore(snapshot)
    assert disk.contents() == saved


def test_there_is_a_way_back_although_the_temporary_files_are_on_the_full_disk(disk: Disk, monkeypatch) -> None:
    (disk.data / "rows").write_bytes(b"saved")
    snapshot = disk.save()
    fill(disk.data / "log")
    monkeypatch.setattr(tempfile, "tempdir", str(disk.folder))
    assert disk.missing_bytes(snapshot) <= 0
    way_back = disk.save()
    disk.restore(snapshot)
    assert disk.contents() == {disk.data / "rows": 5}
    assert disk.port.snapshots(disk.repository)[-1].id.startswith(way_back)


def test_a_file_with_several_names_needs_its_room_once(disk: Disk) -> None:
    add_hard_links(disk.data)
    saved = disk.contents()
    snapshot = disk.save()
    other = disk.folder / "other"
    fill(other)
    os.truncate(other, other.stat().st_size - 32 * BLOCK)
    assert disk.missing_bytes(snapshot) <= 0
    disk.restore(snapshot)
    assert disk.contents() == saved
