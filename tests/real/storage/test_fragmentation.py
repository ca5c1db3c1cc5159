"""One disk of Debian 13's Ceph has free space only in pieces of 32 KiB.  Its offline tool has the OSD's BlueStore."""

from __future__ import annotations

import os
import shutil
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from argosy.drivers.ceph.servers.config import config_text
from argosy_core.rules.storage.cluster import Member, StorageCluster
from argosy_core.rules.storage.server_port import Setup

from ...waiting import PATIENCE_S, wait_until
from .lab import ceph_of

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="Ceph's servers need root")
KIB = 1 << 10
MIB = 1 << 20
MEMBER = Member("m1", "m1", "127.0.0.1", 0, 400 * MIB)
SETUP = Setup(StorageCluster(str(uuid.uuid4()), members=(MEMBER,)), MEMBER, "seed")


class Store:
    """It has no monitor, and no network."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._root = ceph_of("trixie")

    def create(self) -> None:
        for name in ("osd", "mount"):
            (self.folder / name).mkdir()
        with (self.folder / "osd/block").open("wb") as block:
            block.truncate(MEMBER.size)
        data = f"--osd-data={self.folder}/osd"
        self._finish(self._start("ceph-osd", "--mkfs", "-i", "0", data, f"--osd-uuid={SETUP.cluster.fsid}"))

    def configure(self, text: str) -> None:
        (self.folder / "ceph.conf").write_text(text)

    @contextmanager
    def opened(self, *options: str) -> Iterator[Path]:
        """Yield the folder of its objects."""
        mount = self.folder / "mount"
        data = f"--data-path={self.folder}/osd"
        process = self._start("ceph-objectstore-tool", data, "--op=fuse", f"--mountpoint={mount}", *options)
        objects = Path(f"/proc/{process.pid}/root{mount}/meta/all")
        try:
            wait_until("the store", lambda: process.poll() is not None or objects.exists())
            yield objects
        finally:
            subprocess.run(["umount", f"--namespace={process.pid}", mount], check=False)
            self._finish(process)

    def _start(self, *command: str) -> subprocess.Popen[bytes]:
        inside = f'mount --bind {self._root}/usr /usr && exec "$@"'
        options = (f"--conf={self.folder}/ceph.conf", "--no-mon-config", "--admin-socket=/dev/null/none")
        with (self.folder / "log").open("wb") as log:
            apart = ("unshare", "--mount", "--net", "sh", "-c", inside, "-")
            return subprocess.Popen([*apart, *command, *options], stdout=log, stderr=log)

    def _finish(self, process: subprocess.Popen[bytes]) -> None:
        assert process.wait(PATIENCE_S) == 0, (self.folder / "log").read_text(errors="replace")[:2000]


def write(folder: Path, size: int) -> None:
    (folder / "data").write_bytes(os.urandom(size))


def fragment(store: Store) -> list[str]:
    """Fill the store, delete every second object, and return the others."""
    names: list[str] = []
    with store.opened("--bluestore-prefer-deferred-size-ssd=0") as objects:
        while shutil.disk_usage(objects).free > 6 * MIB:  # BlueFS needs 4 MiB whenever it compacts its log.
            names.append(f"#-1:{len(names) * 2654435761 % 2**32:08x}:::o{len(names)}:0#")
            (objects / names[-1]).mkdir()
            write(objects / names[-1], 32 * KIB)
        for name in names[::2]:
            (objects / name).rmdir()
    return names[1::2]


def churn(store: Store, names: list[str]) -> None:
    """Overwrite small objects, and enlarge others until the store is three quarters full."""
    with store.opened() as objects:
        for step in range(40):
            for name in names[step * 40 : step * 40 + 40]:
                write(objects / name, 32 * KIB)
            write(objects / names[-1 - step], MIB)


def test_a_fragmented_disk_takes_writes_and_opens_again(tmp_path: Path) -> None:
    """The disk has been created and filled with the settings of 0.8.0."""
    store = Store(tmp_path)
    try:
        store.configure(config_text(SETUP, tmp_path))
        store.create()
        names = fragment(store)
        store.configure(config_text(SETUP, tmp_path, ceph=18))
        churn(store, names)
        with store.opened() as objects:
            assert (objects / names[-1] / "data").stat().st_size == MIB
    finally:
        shutil.rmtree(tmp_path / "osd", ignore_errors=True)
