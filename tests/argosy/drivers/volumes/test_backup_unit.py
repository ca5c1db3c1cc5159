"""The commands of a backup's service, with the real restic: locks, vanishing files, links."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes import restic
from argosy.drivers.volumes.port import MachineVolumes
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.unitfile import parser
from kernel.ports.protocols import Room, VolumeError
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge."),
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]


class Repository:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.path = folder / "repository"
        variables = {"RESTIC_REPOSITORY": self.path, "RESTIC_PASSWORD": "p", "RESTIC_CACHE_DIR": folder / "cache"}
        self.environment = {"PATH": f"{folder / 'bin'}:{os.environ['PATH']}", **variables}

    def volume(self, name: str) -> Path:
        (self.folder / name).mkdir(exist_ok=True)
        (self.folder / name / "rows").write_text(name)
        return self.folder / name

    def back_up(self, name: str, keep: int = 30) -> subprocess.CompletedProcess[str]:
        """Run the service's command as its supervisor would."""
        text = backups.Backup(name, str(self.volume(name)), str(self.path)).unit(keep)
        [command] = parser.load("backup.service", text)[0].exec_start
        arguments = command.expand({})
        return subprocess.run(
            arguments, cwd=self.folder / name, env=self.environment, capture_output=True, text=True, check=False
        )

    def hosts(self) -> list[str]:
        listed = subprocess.check_output(["restic", "snapshots", "--json"], env=self.environment)
        return sorted(snapshot["hostname"] for snapshot in json.loads(listed))

    def lock(self) -> subprocess.Popen[bytes]:
        """Start a backup that holds its lock forever."""
        process = subprocess.Popen(
            ["restic", "backup", "--stdin", "--quiet"], env=self.environment, stdin=subprocess.PIPE
        )
        wait_until("its lock", lambda: [path for path in (self.path / "locks").iterdir() if "tmp" not in path.name])
        return process


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return Repository(tmp_path)


def test_a_backup_that_was_killed_does_not_fail_the_next(repository: Repository) -> None:
    assert repository.back_up("db").returncode == 0
    with repository.lock() as killed:
        killed.kill()
    done = repository.back_up("db", keep=1)
    assert done.returncode == 0, done.stderr
    assert repository.hosts() == ["db"]


def test_volumes_share_a_repository(repository: Repository) -> None:
    """They create it, back up and delete old backups at the same time."""
    with ThreadPoolExecutor(2) as threads:
        for _ in range(2):
            done = list(threads.map(lambda name: repository.back_up(name, keep=1), ("db", "uploads")))
            assert [one.returncode for one in done] == [0, 0], done
    assert repository.hosts() == ["db", "uploads"] and len(os.listdir(repository.path / "keys")) == 1


def test_a_file_that_vanishes_does_not_fail_the_backup(repository: Repository) -> None:
    """Files are created and deleted continuously, until restic has missed one."""
    data = repository.volume("db")
    churn = "while :; do seq 300 | xargs touch; seq 300 | xargs rm; done"
    with subprocess.Popen(["sh", "-c", churn], cwd=data, start_new_session=True) as writer:
        try:
            for _ in range(50):
                done = repository.back_up("db")
                assert done.returncode == 0, done.stderr
                if "no such file or directory" in done.stderr:
                    return
        finally:
            os.killpg(writer.pid, 9)
    pytest.fail("no file vanished during 50 backups")


def test_a_file_that_cannot_be_read_fails_the_backup(repository: Repository) -> None:
    (repository.volume("db") / "closed").touch(0)
    if os.geteuid() == 0:  # root reads everything, unless it drops these capabilities
        (repository.folder / "bin").mkdir()
        wrapper = repository.folder / "bin/restic"
        drop = "--bounding-set=-dac_override,-dac_read_search"
        wrapper.write_text(f'#!/bin/sh\nexec setpriv {drop} {shutil.which("restic")} "$@"\n')
        wrapper.chmod(0o755)
    done = repository.back_up("db")
    assert done.returncode == 3 and "permission denied" in done.stderr
    found = restic.snapshots(backups.opened(str(repository.path), {"restic-password": b"p"}), create=False)
    assert [snapshot.is_complete for snapshot in found] == [False]
    with pytest.raises(ValueError, match="no complete backup of db"):
        backups.choose(found, "db", "latest")


def test_a_restore_needs_no_lock_and_names_a_wrong_password(repository: Repository, tmp_path: Path) -> None:
    """A backup without the tag of its directory's owner goes to the owner of its files."""
    data = repository.volume("db")
    owner = 1234 if os.geteuid() == 0 else os.geteuid()
    os.chown(data / "rows", owner, -1)
    for arguments in (["init"], ["backup", "--host=/var/lib/db", "."]):
        subprocess.run(["restic", *arguments], cwd=data, env=repository.environment, check=True, capture_output=True)
    (tmp_path / "lib").mkdir()
    with asyncio.Runner() as runner:
        machine = MachineVolumes(Engine("unix:///nowhere"), runner.get_loop(), str(tmp_path / "lib"))
        with pytest.raises(VolumeError, match="wrong password.*the secret restic-password"):
            machine.snapshots(backups.opened(str(repository.path), {"restic-password": b"q"}))
        (repository.path / "locks").rmdir()
        (repository.path / "locks").touch()
        machine.prepare("/var/lib/db", "op", Room(0))
        machine.fetch("/var/lib/db", "op", backups.opened(str(repository.path), {"restic-password": b"p\n"}), "latest")
        machine.switch("/var/lib/db", "op", False)
    assert (tmp_path / "lib/db/rows").read_text() == "db" and (tmp_path / "lib/db").stat().st_uid == owner
