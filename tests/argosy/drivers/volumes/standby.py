"""A standby with a disk of 40 MiB, and the backups of another machine's volumes.  It needs root."""

from __future__ import annotations

import json
import os
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.restic import layout
from argosy.drivers.volumes import restic
from argosy.drivers.volumes.port import MachineVolumes
from argosy_core.rules import disk_limits
from argosy_core.rules.backups import volume_backups as backups
from kernel.ports.protocols import Room
from kernel.ports.warm_copies import WarmCopy
from tests.restic import CURRENT, wrapper_folder

A, B = "/var/lib/a", "/var/lib/b"
OPERATION = "0123456789abcdef"


class Standby:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.disk = folder / "disk"
        self.base = folder / "host"
        for made in (self.disk / "lib", self.base):
            made.mkdir(parents=True)
        self.port = MachineVolumes(Engine("unix:///nowhere"), None, str(self.disk / "lib"), self.base)
        self.copies = self.port.warm_copies
        self.repository = backups.opened(str(folder / "repository"), {backups.PASSWORD: b"p"})
        restic.driver(self.repository).run(["init"])

    def source(self, volume: str) -> Path:
        """The volume on the other machine."""
        (folder := self._folder / "first" / Path(volume).name).mkdir(parents=True, exist_ok=True)
        return folder

    def back_up(self, volume: str) -> WarmCopy:
        source = self.source(volume)
        info = source.stat()
        root = f"{backups.ROOT_TAG}{info.st_uid}:{info.st_gid}:{stat.S_IMODE(info.st_mode):o}"
        tags = [f"--tag={tag}" for tag in (root, *layout.scan(str(source)).tags())]
        arguments = ["backup", "--json", "--quiet", f"--host={volume}", *tags, "."]
        output = restic.driver(self.repository).run(arguments, folder=str(source)).output
        snapshot = json.loads(output.splitlines()[-1])["snapshot_id"]
        return WarmCopy(volume, snapshot, snapshot, 0.0)

    def packs(self) -> set[Path]:
        return set(self._folder.glob("repository/data/*/*"))

    def update(self, *wanted: WarmCopy) -> None:
        self.copies.update(self.repository, wanted, lambda: True)

    def restore(self, backup: WarmCopy, adopts: bool = False) -> Path:
        """Run the steps of a restore, and return the volume's directory."""
        volume = backup.volume
        self.port.prepare(volume, OPERATION, Room(0))
        try:
            if adopts:
                self.port.adopt(volume, OPERATION, backup.snapshot)
            else:
                self.port.fetch(volume, OPERATION, self.repository, backup.snapshot)
        except Exception:
            self.port.discard(volume, OPERATION)
            raise
        self.port.switch(volume, OPERATION, replaces=False)
        self.port.clean(volume, OPERATION)
        return self.disk / "lib" / Path(volume).name


@pytest.fixture
def standby(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Standby]:
    monkeypatch.setenv("PATH", str(wrapper_folder(CURRENT)), prepend=os.pathsep)
    monkeypatch.setattr(disk_limits, "warm_copy_reserve", lambda _: 0)
    (disk := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "none", disk], check=True)
    try:
        yield Standby(tmp_path)
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)
