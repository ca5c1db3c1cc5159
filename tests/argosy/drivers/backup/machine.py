"""A machine that makes backups with the real restic; only the host process is a stand-in."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy.drivers.backup import processes, repository
from argosy.drivers.backup.job import BackupRun
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.restic import layout
from argosy.drivers.volumes import restic
from argosy.drivers.volumes.paths import VolumeLocator
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.jobs import BackupJob
from argosy_core.rules.backups.notes import NOTE
from argosy_core.rules.backups.policy import Policy
from argosy_core.rules.volumes.writers import Writer
from kernel.ports.backups import Repository, Snapshot
from tests.restic import CURRENT, OLDEST, wrapper_folder

from .writers import COUNTER, is_paused, python

MIB = 2**20


class Machine:
    """The volumes ``a`` and ``b`` on a disk of 20 MiB."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder, self.lib, self._stack = folder, folder / "lib", stack
        self.lib.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=20m", "none", self.lib], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", self.lib], check=True)
        for name in "ab":
            (self.lib / name).mkdir()
        self.repository = backups.opened(str(folder / "repository"), {backups.PASSWORD: b"p"})
        self.pids: set[int] = set()
        self.output: Callable[[], Iterator[bytes]] | None = None

    def use_disk(self, kind: str, mib: int) -> None:
        """Replace the disk by an empty one with another file system."""
        image = self.folder / "disk"
        image.touch()
        os.truncate(image, mib * MIB)
        subprocess.run([f"mkfs.{kind}", "-q", image], check=True)
        subprocess.run(["mount", "-t", kind, "-o", "loop", image, self.lib], check=True)
        self._stack.callback(subprocess.run, ["umount", "--lazy", self.lib], check=True)
        shutil.rmtree(self.lib / "lost+found", ignore_errors=True)
        for name in "ab":
            (self.lib / name).mkdir()

    def start_writer(self, name: str = "n") -> int:
        pid = self._stack.enter_context(python(COUNTER, self.lib / "a" / name, self.lib / "b" / name)).pid
        self.pids.add(pid)
        return pid

    def writers(self, volumes: tuple[str, ...], seconds: float) -> dict[str, list[Writer]]:
        return {volume: [Writer("db.service", ("dump",) if self.output else ())] for volume in volumes}

    def dump(self, writer: Writer) -> Iterator[bytes]:
        return self.output()

    def back_up(self, names: str = "a", **options) -> int:
        options = {"max_pause": 600, "policy": Policy(options.pop("keep", 30), check_days=0), **options}
        job = BackupJob(tuple(f"/var/lib/{name}" for name in names), self.repository.address, **options)
        return BackupRun(job, self.folder, VolumeLocator(Engine("unix:///nowhere"), str(self.lib)), self).run()

    def restored(self, snapshot: Snapshot, target: Path | None = None) -> Path:
        target = target or self.folder / snapshot.id
        restic.restore(
            self.repository, snapshot.id, str(target), lambda: True, layout.of_snapshot(snapshot), self.folder
        )
        return target

    def use(self, address: str, monkeypatch: pytest.MonkeyPatch, **variables: str) -> None:
        """Back up to another repository from now on."""
        self.repository = Repository(address, self.repository.variables | variables)
        for name, value in {"RESTIC_REPOSITORY": address, **variables}.items():
            monkeypatch.setenv(name, value)

    def locks(self) -> list[Path]:
        return list(self.folder.glob("repository/locks/" + "?" * 64))


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machine]:
    with ExitStack() as stack:
        made = Machine(tmp_path, stack)
        for name, value in (("REPOSITORY", made.repository.address), ("PASSWORD", "p"), ("CACHE_DIR", tmp_path / "c")):
            monkeypatch.setenv(f"RESTIC_{name}", str(value))
        monkeypatch.setenv(repository.BASE_VARIABLE, str(tmp_path))
        monkeypatch.setenv(repository.CLUSTER_VARIABLE, "production")
        monkeypatch.setattr(processes, "of_units", lambda *_: set(made.pids))
        yield made
        assert not any(map(is_paused, made.pids)) and sorted(os.listdir(made.lib)) == ["a", "b"]


@pytest.fixture(params=["Debian's", "current"])
def each_restic(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Runs a test with both versions of restic, in whichever target it is."""
    monkeypatch.setenv("PATH", str(wrapper_folder(CURRENT if request.param == "current" else OLDEST)), prepend=":")
    return request.param


def saved() -> list[Snapshot]:
    return [one for one in repository.snapshots() if one.volume != NOTE]
